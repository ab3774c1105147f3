package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// pprofAddress returns the HTTP address on which minikafka serves profiles.
func (c *target) pprofAddress() string { return "127.0.0.1:" + strconv.Itoa(9500+c.node) }

// profileWorkload runs f repeatedly while it collects CPU, mutex and block profiles, then collects
// a heap profile. With -cpu-only, it collects only the first. The workload's measurements are discarded.
func (e *environment) profileWorkload(c *target, workloadName string, f func() error) error {
	if err := os.MkdirAll(e.profile, 0o755); err != nil {
		return err
	}
	name := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' {
			return r
		}
		return '-'
	}, workloadName)
	path := func(kind string) string { return filepath.Join(e.profile, name+"."+kind+".prof") }
	done := make(chan error, 1)
	go func() {
		follower := make(chan error, 1)
		go func() {
			follower <- c.eachPeer(func(p *target) error {
				if p.node > 2 { // profiling one follower is enough
					return nil
				}
				return downloadProfile(p, "profile?seconds=4", path("follower.cpu"))
			})
		}()
		err := errors.Join(downloadProfile(c, "profile?seconds=4", path("cpu")), <-follower)
		if !e.cpuOnly {
			err = errors.Join(err, downloadProfile(c, "mutex?seconds=2", path("mutex")),
				downloadProfile(c, "block?seconds=2", path("block")), downloadProfile(c, "heap", path("heap")))
		}
		done <- err
	}()
	for {
		if err := f(); err != nil {
			return err
		}
		select {
		case err := <-done:
			return err
		default: // keep the load running until profiling finishes
		}
	}
}

func downloadProfile(from *target, endpoint, path string) error {
	resp, err := http.Get("http://" + from.pprofAddress() + "/debug/pprof/" + endpoint)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("failed to download pprof endpoint %s: HTTP %s", endpoint, resp.Status)
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	if _, err := io.Copy(f, resp.Body); err != nil {
		return err
	}
	return f.Close()
}

// profileAll profiles minikafka under each workload.
func (e *environment) profileAll(list []workload, c *target) error {
	for i := range list {
		fmt.Fprintf(os.Stderr, "profiling workload: %s\n", list[i].name)
		err := e.profileWorkload(c, list[i].name, func() error {
			_, _, err := list[i].run(c, e)
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", list[i].name, err)
		}
	}
	return nil
}
