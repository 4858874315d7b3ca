// Mqbd runs a node of an mqb cluster. A single node is a complete system.
//
// To build an mqbd with your own types, copy this file and pass them to daemon.Main.
package main

import "github.com/mqbridge/mqb/daemon"

func main() { daemon.Main() }
