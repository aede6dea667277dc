// Typecheck checks the types of a package and of all that it imports, for other systems.
// That takes a fraction of the time that compiling them does.
//
//	typecheck PACKAGE GOOS...
package main

import (
	"log"
	"os"

	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 {
		log.Fatal("usage: typecheck PACKAGE GOOS...")
	}
	for _, system := range os.Args[2:] {
		all, err := packages.Load(&packages.Config{Mode: packages.LoadAllSyntax, Env: append(os.Environ(), "GOOS="+system)}, os.Args[1])
		if err != nil {
			log.Fatal(err)
		}
		if packages.PrintErrors(all) > 0 {
			log.Fatalf("%s does not build for %s", os.Args[1], system)
		}
	}
}
