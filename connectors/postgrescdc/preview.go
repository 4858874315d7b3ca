package postgrescdc

// ForPreview implements route.PreviewConfig. Changes can only be read through a slot, so a preview
// reads rows.
func (c *Config) ForPreview() (config any, note string) {
	rows := *c
	rows.Consume, rows.CreatePublication, rows.PublicationTables, rows.OnRewrite = "snapshot", false, nil, ""
	if c.Consume != "snapshot" {
		note = "the preview shows rows of the published tables instead of changes, which only the route's slot has"
	}

	if c.CreatePublication {
		rows.missingHint = "a preview creates nothing: run the route once, or create the publication yourself"
	}

	return &rows, note
}
