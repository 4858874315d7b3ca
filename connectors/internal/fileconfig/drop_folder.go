package fileconfig

// TakesFiles reports whether an input takes each file out of its folder after reading it.
func TakesFiles(c *Config) bool { return c.Delete }
