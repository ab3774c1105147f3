// Package connecttest imitates the REST API of a Kafka Connect 2.8 worker for tests.
package connecttest

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
)

// Password is the secret in the config and in the stack trace of FailedSink.
const Password = "Tr0ub4dor"

// Connector is a connector of a Worker.
type Connector struct {
	Name, Type, State string
	Config            map[string]string
	Traces            []string // One for each task. A task with a trace has failed.
	UsedTopics        []string // If nil, the worker does not track topics.
}

// FailedSink returns a sink of the topic orders, whose task 1 has failed.
func FailedSink(name string) Connector {
	return Connector{
		Name: name, Type: "sink", State: "RUNNING",
		Config: map[string]string{"connector.class": "JdbcSinkConnector", "topics": "orders", "db.pw": Password},
		Traces: []string{"", "org.apache.kafka.connect.errors.ConnectException: Exiting WorkerSinkTask\n" +
			"\tat org.apache.kafka.connect.runtime.WorkerSinkTask.poll(WorkerSinkTask.java:341)\n" +
			"Caused by: java.sql.SQLException: the login with " + Password + " was refused\n\t... 11 more\n"},
	}
}

// Worker is an HTTP server that runs until the test ends.
type Worker struct {
	URL string

	mu      sync.Mutex
	changes []string
}

// Start starts a worker with the given connectors, whose states never change.
func Start(t testing.TB, connectors ...Connector) *Worker {
	worker := new(Worker)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /connectors", func(w http.ResponseWriter, _ *http.Request) {
		all := map[string]any{}
		for _, c := range connectors {
			all[c.Name] = c.expand()
		}
		_ = json.NewEncoder(w).Encode(all)
	})
	mux.HandleFunc("GET /connectors/{name}/topics", func(w http.ResponseWriter, r *http.Request) {
		i := slices.IndexFunc(connectors, func(c Connector) bool { return c.Name == r.PathValue("name") })
		if i < 0 || connectors[i].UsedTopics == nil {
			http.Error(w, `{"error_code":403,"message":"Topic tracking is disabled."}`, http.StatusForbidden)
			return
		}
		c := connectors[i]
		_ = json.NewEncoder(w).Encode(map[string]any{c.Name: map[string]any{"topics": c.UsedTopics}})
	})
	for _, pattern := range []string{
		"PUT /connectors/{name}/pause", "PUT /connectors/{name}/resume",
		"POST /connectors/{name}/restart", "POST /connectors/{name}/tasks/{task}/restart",
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			worker.mu.Lock()
			defer worker.mu.Unlock()
			worker.changes = append(worker.changes, r.Method+" "+r.RequestURI)
			w.WriteHeader(http.StatusNoContent)
		})
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	worker.URL = server.URL
	return worker
}

// Changes returns the method and the URI of each write request since the previous call.
func (w *Worker) Changes() (changes []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	changes, w.changes = w.changes, nil
	return changes
}

func (c Connector) expand() map[string]any {
	const workerID = "10.0.0.7:8083"
	tasks := []any{}
	for id, trace := range c.Traces {
		task := map[string]any{"id": id, "state": c.State, "worker_id": workerID}
		if trace != "" {
			task["state"], task["trace"] = "FAILED", trace
		}
		tasks = append(tasks, task)
	}
	return map[string]any{
		"info": map[string]any{"name": c.Name, "config": c.Config, "type": c.Type},
		"status": map[string]any{
			"name": c.Name, "type": c.Type, "tasks": tasks,
			"connector": map[string]any{"state": c.State, "worker_id": workerID},
		},
	}
}
