package typed

// Tolerance lets an encoder with a fixed schema round negligible digits, like an output without on_inexact.
// The zero value is exact.
type Tolerance struct {
	IsOn bool
	// Report gets the field of each rounded value. It may be nil.
	Report func(field string)
}

// Tolerant is a Codec or a FileEncoder that can round.
type Tolerant interface {
	SetTolerance(tolerance Tolerance)
}

// Apply sets the tolerance of an encoder, if that is Tolerant.
func (t Tolerance) Apply(encoder any) {
	if tolerant, ok := encoder.(Tolerant); ok {
		tolerant.SetTolerance(t)
	}
}
