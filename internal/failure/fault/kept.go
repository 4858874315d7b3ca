package fault

// KeptError says why something was left in place that mqb was asked to remove.
type KeptError string

func (e KeptError) Error() string { return string(e) }
