package tabular

// PinTypes treats the types of the state like those of the setting schema: a value that needs a wider one
// makes a bad record. New fields are still added. Call it before Append.
func (e *Encoder) PinTypes() {
	e.ended.root.pin()
	e.ended.stored.pin()
}

func (f *field) pin() {
	if !f.isGiven && f.shape.kinds() != 0 {
		f.isGiven, f.isPinned = true, true
	}

	for _, child := range f.children {
		child.pin()
	}
}
