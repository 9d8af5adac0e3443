//go:build go1.27

// Command squall-go builds Go programs for Squall.
//
// Usage:
//
//	squall-go build [build flags] [packages]
//	squall-go observe [build flags] [packages]
//
// "build" uses the deterministic runtime that package squall requires. "observe" builds a server with
// a copy of etcd-io/raft that reports Raft events. The flags and packages are those of "go build".
package main

import (
	"fmt"
	"os"

	"squall/observer"
	"squall/overlay"
)

func main() {
	var err error
	switch {
	case len(os.Args) > 1 && os.Args[1] == "build":
		err = overlay.Build(os.Args[2:]...)
	case len(os.Args) > 1 && os.Args[1] == "observe":
		err = observe(os.Args[2:])
	default:
		fmt.Fprintln(os.Stderr, "usage: squall-go build|observe [build flags] [packages]")
		os.Exit(2)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "squall-go:", err)
		os.Exit(1)
	}
}

func observe(args []string) error {
	summary, err := observer.Build(".", args...)
	if err == nil {
		fmt.Println(summary)
	}
	return err
}
