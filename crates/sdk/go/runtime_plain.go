//go:build go1.27 && !squall

package squall

// newRuntime returns nil, because the ordinary Go runtime cannot be controlled.
func newRuntime() scheduler { return nil }
