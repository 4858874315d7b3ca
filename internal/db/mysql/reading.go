package mysql

// WithAllRows returns a configuration for sessions whose results the server's sql_select_limit doesn't cut.
func (c *Config) WithAllRows() *Config {
	cfg := c.cfg.Clone()
	cfg.Params["sql_select_limit"] = "18446744073709551615"
	return &Config{url: c.url, cfg: cfg, opt: c.opt}
}

// WithQuotedNames returns a configuration for sessions in which SHOW CREATE TABLE quotes all names.
func (c *Config) WithQuotedNames() *Config {
	cfg := c.cfg.Clone()
	cfg.Params["sql_quote_show_create"] = "1"
	return &Config{url: c.url, cfg: cfg, opt: c.opt}
}

// ForReading returns a configuration for sessions that read tables in pages. They return dates as the
// server's text, since time.Time can't hold 2024-00-00, and they accept such dates in conditions.
func (c *Config) ForReading() *Config {
	cfg := c.WithAllRows().cfg
	cfg.ParseTime = false
	cfg.Params["sql_mode"] = "'ALLOW_INVALID_DATES'"
	// ORDER BY ignores the rest of a longer value, but a condition doesn't. This covers any indexed value.
	cfg.Params["max_sort_length"] = "16384"
	return &Config{url: c.url, cfg: cfg, opt: c.opt}
}
