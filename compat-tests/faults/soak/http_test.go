package soak

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"strconv"
	"strings"
	"time"
)

// request sends a JSON request and returns the response body. A status other than 200 is an error.
func request(ctx context.Context, client *http.Client, method, url string, body any) (string, error) {
	var content io.Reader
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return "", err
		}
		content = strings.NewReader(string(text))
	}
	req, err := http.NewRequestWithContext(ctx, method, url, content)
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %.300s", method, req.URL.Path, resp.Status, text)
	}
	return string(text), err
}

const metricsToken = "soak-metrics-token"

// getDiagnostics returns the metrics or a profile of the node with the given ID.
func (s *site) getDiagnostics(ctx context.Context, id int32, path string) (string, error) {
	base := strings.Replace(s.consoleURLs[id-1], "//", "//soak:"+metricsToken+"@", 1)
	return request(ctx, http.DefaultClient, http.MethodGet, base+path, nil)
}

// scrape returns the metrics of the node with the given ID. The series of each name are added up.
func (s *site) scrape(ctx context.Context, id int32) (map[string]float64, error) {
	text, err := s.getDiagnostics(ctx, id, "/metrics")
	metrics := map[string]float64{}
	for line := range strings.Lines(text) {
		if end := strings.IndexAny(line, "{ "); end > 0 && line[0] != '#' {
			value, _ := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
			metrics[line[:end]] += value
		}
	}
	return metrics, err
}

// scrapeStep scrapes every node. A change in one of the watched metrics counts as progress of a feature.
func (w *workload) scrapeStep(s *site, watched map[string]string) func(context.Context) error {
	for _, feature := range watched {
		w.progress.expect(feature, maxGap, time.Now())
	}
	previous := map[int32]map[string]float64{}
	return func(ctx context.Context) (errs error) {
		for _, b := range s.Nodes {
			metrics, err := s.scrape(ctx, b.ID)
			if errs = errors.Join(errs, err); err != nil {
				continue
			}
			for metric, feature := range watched {
				if before := previous[b.ID][metric]; before > 0 && metrics[metric] > before {
					w.record(feature, nil)
				}
			}
			previous[b.ID] = metrics
		}
		return errs
	}
}

// browseConsole logs in to a random node, requests its pages, follows a topic and logs out.
func (s *site) browseConsole(ctx context.Context) error {
	jar, _ := cookiejar.New(nil) // It never fails.
	browser := &http.Client{Jar: jar}
	api := randomElement(s.consoleURLs) + "/api/v1/"
	credentials := map[string]string{"user": "admin", "password": s.adminPassword}
	if _, err := request(ctx, browser, http.MethodPost, api+"session", credentials); err != nil {
		return err
	}
	var errs error
	for _, page := range []string{
		"cluster", "quorum", "brokers/1", "topics", "topics/events", "topics/events/messages",
		"topics/events/diagnostics", "groups", "groups/" + consumerGroup, "transactions",
		"history", "events", "schemas", "mirrors", "balance", "backups", "locks", "connections", "users", "acls",
	} {
		_, err := request(ctx, browser, http.MethodGet, api+page, nil)
		errs = errors.Join(errs, err)
	}
	tailCtx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if _, err := request(tailCtx, browser, http.MethodGet, api+"topics/events/tail", nil); tailCtx.Err() == nil {
		errs = errors.Join(errs, err)
	}
	_, err := request(ctx, browser, http.MethodDelete, api+"session", nil)
	return errors.Join(errs, err)
}

// callRegistry sends a request to a random node's schema registry and decodes the response into result.
func (s *site) callRegistry(ctx context.Context, method, path string, body, result any) error {
	base := strings.Replace(randomElement(s.registryURLs), "//", "//admin:"+s.adminPassword+"@", 1)
	text, err := request(ctx, http.DefaultClient, method, base+path, body)
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal([]byte(text), result)
}

type registeredSchema struct {
	ID     int    `json:"id,omitempty"`
	Schema string `json:"schema"`
}

// schemaClient registers schemas under new subjects, and deletes all but the first and the latest.
type schemaClient struct {
	*workload
	first, latest registeredSchema
}

func (c *schemaClient) step(ctx context.Context) error {
	name := "S" + rand.Text()[:10]
	next := registeredSchema{Schema: fmt.Sprintf(`{"type":"fixed","name":%q,"size":1}`, name)}
	var created registeredSchema
	if err := c.callRegistry(ctx, http.MethodPost, "/subjects/"+name+"/versions", next, &created); err != nil {
		return err
	}
	if next.ID = created.ID; next.ID <= c.latest.ID {
		c.violate("schema ID %d was assigned after ID %d", next.ID, c.latest.ID)
	}
	if c.latest = next; c.first.ID == 0 {
		c.first = next
	}
	var subjects []string
	err := errors.Join(c.checkSchemas(ctx, c.site),
		c.callRegistry(ctx, http.MethodGet, "/subjects?deleted=true", nil, &subjects))
	for _, subject := range subjects {
		if !strings.Contains(c.first.Schema+c.latest.Schema, subject) {
			path := "/subjects/" + subject
			// The soft deletion fails if an earlier step has completed it.
			_ = c.callRegistry(ctx, http.MethodDelete, path, nil, nil)
			err = errors.Join(err, c.callRegistry(ctx, http.MethodDelete, path+"?permanent=true", nil, nil))
		}
	}
	return err
}

// checkSchemas looks up the first and the latest schema in the registry of s.
func (c *schemaClient) checkSchemas(ctx context.Context, s *site) error {
	for _, want := range []registeredSchema{c.first, c.latest} {
		var got registeredSchema
		err := s.callRegistry(ctx, http.MethodGet, fmt.Sprint("/schemas/ids/", want.ID), nil, &got)
		if err != nil && !strings.Contains(err.Error(), "404 Not Found") {
			return err
		}
		if got.Schema != want.Schema {
			c.violate("%s: schema %d is %q instead of %q (error: %v)", s.name, want.ID, got.Schema, want.Schema, err)
		}
	}
	return nil
}
