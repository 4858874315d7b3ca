//go:build !mqbnethttp

package httpclient

// usesHTTP1 is false with the build tag mqbnethttp. BenchmarkClient of connectors/http compares
// both programs.
const usesHTTP1 = true
