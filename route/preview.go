package route

// PreviewConfig is the config of an input that needs other settings to be Previewable, such as one
// without its consumer group.
type PreviewConfig interface {
	// ForPreview returns a changed copy of the config. note tells the user how its records differ
	// from those of the route. It is "" if there is nothing to say.
	ForPreview() (config any, note string)
}
