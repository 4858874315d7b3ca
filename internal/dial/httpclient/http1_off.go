//go:build mqbnethttp

package httpclient

const usesHTTP1 = false
