package main

import (
	"io"
	"syscall"
	"unsafe"
)

// A pipe uses raw system calls, bypassing the Go scheduler, which would wake a thread for every line. Using
// os.Stdin and os.Stdout also works, but makes a run about 50% slower.
type pipe uintptr

const stdin, stdout = pipe(0), pipe(1)

func (p pipe) Read(data []byte) (int, error) {
	return p.call(syscall.SYS_READ, data)
}

func (p pipe) Write(data []byte) (written int, err error) {
	for count := 0; written < len(data) && err == nil; written += count {
		count, err = p.call(syscall.SYS_WRITE, data[written:])
	}
	return written, err
}

// call requires non-empty data. It never sees EINTR, because the Go runtime's signals restart system calls.
func (p pipe) call(number uintptr, data []byte) (int, error) {
	count, _, failure := syscall.RawSyscall(number, uintptr(p), uintptr(unsafe.Pointer(&data[0])), uintptr(len(data)))
	switch {
	case failure != 0:
		return 0, failure
	case count == 0:
		return 0, io.EOF
	}
	return int(count), nil
}
