package route

// IsUnknownType reports whether the error is about an endpoint, middleware or handler that this
// program doesn't have. A program with other types may accept the file.
func (e *ConfigError) IsUnknownType() bool {
	return e.isUnknownType
}

// failUnknownType refuses an entry whose key names a type that this program doesn't have.
func (d *decoder) failUnknownType(e *entry, field, msg, hint string) {
	d.failWith(e.line, e.col, &ConfigError{Field: field, Msg: msg, Hint: hint, isUnknownType: true})
}
