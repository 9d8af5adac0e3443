package main

import (
	"io"
	"syscall"
	"unsafe"
)

// A pipe is read and written without telling Go's scheduler, which would wake a thread for each line. os.Stdin and
// os.Stdout work too, and a run then takes half as long again.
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

// call needs at least one byte. The signals of Go's runtime do not make it fail, because they restart it.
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
