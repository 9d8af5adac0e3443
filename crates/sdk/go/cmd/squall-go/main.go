//go:build go1.26

// Command squall-go builds a program with the deterministic runtime that package squall requires.
//
// Usage:
//
//	go run squall/cmd/squall-go build [build flags] [packages]
//
// The flags and packages are those of "go build".
package main

import (
	"fmt"
	"os"

	"squall/overlay"
)

func main() {
	if len(os.Args) < 2 || os.Args[1] != "build" {
		fmt.Fprintln(os.Stderr, "usage: squall-go build [build flags] [packages]")
		os.Exit(2)
	}
	if err := overlay.Build(os.Args[2:]...); err != nil {
		fmt.Fprintln(os.Stderr, "squall-go:", err)
		os.Exit(1)
	}
}
