package mysql

// ForReading returns a configuration for sessions that read tables in pages. They return dates as the
// server's text, since time.Time can't hold 2024-00-00, and they accept such dates in conditions.
func (c *Config) ForReading() *Config {
	cfg := c.cfg.Clone()
	cfg.ParseTime = false
	cfg.Params["sql_mode"] = "'ALLOW_INVALID_DATES'"
	cfg.Params["sql_select_limit"] = "18446744073709551615"
	// ORDER BY ignores the rest of a longer value, but a condition doesn't. This covers any indexed value.
	cfg.Params["max_sort_length"] = "16384"
	return &Config{cfg: cfg, opt: c.opt}
}
