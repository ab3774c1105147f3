// Command podshim proxies the Docker API to podman 4.3 and makes container inspect responses match
// Docker's: published ports get a host IP, and unpublished ports have no binding. The
// Testcontainers Kafka modules for Rust and Node.js depend on both.
//
//	podshim podman.sock docker.sock
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"strconv"
	"strings"
	"time"
)

func main() {
	listener, err := net.Listen("unix", os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	podman := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", os.Args[1])
	}
	proxy := &httputil.ReverseProxy{
		FlushInterval:  -1, // stream container logs without buffering
		Rewrite:        func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "podman" },
		Transport:      &http.Transport{DialContext: podman},
		ModifyResponse: rewriteInspectResponse,
	}
	server := http.Server{Handler: proxy, ReadHeaderTimeout: time.Minute}
	log.Fatal(server.Serve(listener))
}

// rewriteInspectResponse fixes the port bindings in a container inspect response. Other responses
// pass through unchanged.
func rewriteInspectResponse(r *http.Response) error {
	path := r.Request.URL.Path
	if r.Request.Method != http.MethodGet ||
		!strings.Contains(path, "/containers/") ||
		!strings.HasSuffix(path, "/json") {
		return nil
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	var container any
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.UseNumber()
	if decoder.Decode(&container) == nil {
		fixPortBindings(container)
		if body, err = json.Marshal(container); err != nil {
			return err
		}
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	r.ContentLength = int64(len(body))
	r.Header.Set("Content-Length", strconv.Itoa(len(body)))
	return nil
}

func fixPortBindings(v any) {
	switch v := v.(type) {
	case map[string]any:
		if v["HostIp"] == "" {
			v["HostIp"] = "0.0.0.0"
		}
		if bindings, ok := v["PortBindings"].(map[string]any); ok {
			for port, binding := range bindings {
				if binding == nil {
					delete(bindings, port)
				}
			}
		}
		for _, inner := range v {
			fixPortBindings(inner)
		}
	case []any:
		for _, inner := range v {
			fixPortBindings(inner)
		}
	}
}
