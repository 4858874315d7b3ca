package http_test

import (
	"net/http"
	"net/http/httputil"
	"net/url"
)

// proxyRole is set in the process that runs the proxy of the standard library.
const proxyRole = "MQB_BENCH_PROXY"

// runBareProxy is the main function of the process with proxyRole.
func runBareProxy(address, service string) {
	target := &url.URL{Scheme: "http", Host: service}
	panic(http.ListenAndServe(address, &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport: &http.Transport{MaxIdleConnsPerHost: 1000},
	}))
}
