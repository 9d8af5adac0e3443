//go:build go1.26 && !squall

package squall

// newRuntime returns nil, because the ordinary Go runtime cannot be controlled.
func newRuntime() scheduler { return nil }
