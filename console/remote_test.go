package console

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// apiRecorder collects the names of the APIs that clients send.
type apiRecorder struct{ names sync.Map }

func (a *apiRecorder) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	a.names.Store(kmsg.NameForKey(key), true)
}

// stopAfterEvent ends a live tail.
type stopAfterEvent struct {
	*httptest.ResponseRecorder
	stop func()
}

func (s stopAfterEvent) Flush() { s.stop() }

// The console's clients could write here, unlike those of minikafka console.
func TestReadOnlyConsoleSendsOnlyRequestsThatRead(t *testing.T) {
	t.Parallel()
	b := StartBroker(t)
	b.Seed("1", "tea")
	var offsets kadm.Offsets
	offsets.AddOffset("1", 0, 1, -1)
	require.NoError(t, kadm.NewClient(b.NewClient()).CommitAllOffsets(t.Context(), "1", offsets))
	sent := new(apiRecorder)
	c := New(Options{ReadOnly: errReadOnly, AuthorizeWrite: func(*http.Request) error { return nil }, Remote: &Remote{
		IsMiniKafka: true,
		NewClient: func(opts ...kgo.Opt) (*kgo.Client, error) {
			return kgo.NewClient(append(opts, kgo.SeedBrokers(b.Addr), kgo.WithHooks(sent))...)
		},
	}})
	t.Cleanup(c.Close)
	for _, pattern := range slices.AppendSeq(ReadRoutes(), maps.Keys(c.mutationRoutes())) {
		method, path, _ := strings.Cut(pattern, " ")
		path = regexp.MustCompile(`{\w+}`).ReplaceAllString(path, "1")
		path += map[string]string{
			"search": "?q=tea", "trace": "?partition=0&offset=0", "cells": "?at=0:0",
		}[filepath.Base(path)]
		ctx, cancel := context.WithCancel(t.Context())
		w := stopAfterEvent{httptest.NewRecorder(), cancel}
		r := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader("{}"))
		r.Header.Set("Content-Type", "application/json")
		c.ServeHTTP(w, r)
		cancel()
		require.Equal(t, method != http.MethodGet, w.Code == http.StatusForbidden, "%s: %s", pattern, w.Body)
		require.NotEqual(t, http.StatusBadRequest, w.Code, "%s: %s", pattern, w.Body)
	}
	_, hasFetched := sent.names.Load("Fetch")
	require.True(t, hasFetched)
	for name := range sent.names.Range {
		require.Regexp(t, `Describe|^(List.*|Fetch|OffsetFetch|Metadata|ApiVersions|FindCoordinator)$`, name)
	}
}
