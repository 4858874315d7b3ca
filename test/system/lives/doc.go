// Package lives plays generated histories of a Kafka mirror on real brokers. A judge with its own client and ledger
// decides whether the copy is whole. mqbctl verify must agree, and the route must warn of each loss.
package lives
