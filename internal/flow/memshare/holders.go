package memshare

// BodiesOf returns the holder of the requests and answers that a route receives. It isn't the route itself, since
// the batch that takes a request must not wait for that request's memory, and a backlog of batches must not keep
// out the answer that would end it.
func BodiesOf(route string) string { return "the HTTP traffic of route " + route }
