package connect

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
)

// The states of a connector or a task in which it waits for a person. The others are RUNNING, RESTARTING and
// UNASSIGNED.
const (
	Failed  = "FAILED"
	Paused  = "PAUSED"
	Stopped = "STOPPED"
)

// Status is the state of a connector or of one of its tasks.
type Status struct {
	State  string `json:"state"`
	Worker string `json:"worker"`
	// Error is the root cause of a failure, on one line. Trace is its stack trace.
	Error string `json:"error,omitempty"`
	Trace string `json:"trace,omitempty"`
}

// Task is a task of a connector.
type Task struct {
	ID int `json:"id"`
	Status
}

// Connector describes a connector. Its exported fields have no secrets.
type Connector struct {
	Name  string `json:"name"`
	Type  string `json:"type"` // It is "source", "sink" or "unknown".
	Class string `json:"class"`
	// Status is that of the connector itself, which stays RUNNING when its tasks fail.
	Status
	Tasks []Task `json:"tasks"`
	// Group is the consumer group of a sink, which need not exist. It is empty for a source.
	Group string `json:"group,omitempty"`
	// Topics holds the topics that the config names. If it names none, FillTopics adds those that were used.
	Topics []string `json:"topics"`
	// HasUnknownTopics is true if Topics is empty because the worker has not reported them.
	HasUnknownTopics bool              `json:"hasUnknownTopics,omitempty"`
	Config           map[string]string `json:"config,omitempty"`

	config map[string]string // The config with its secrets.
}

// stateResponse is Kafka's ConnectorStateInfo.AbstractState.
type stateResponse struct {
	ID           int
	State, Trace string
	Worker       string `json:"worker_id"`
}

// connectorResponse is an entry of the expanded list of connectors (KIP-465).
type connectorResponse struct {
	Info   struct{ Config map[string]string }
	Status struct {
		Type      string
		Connector stateResponse
		Tasks     []stateResponse
	}
}

// Connectors returns all connectors, sorted by name. It takes one request.
func (c *Client) Connectors(ctx context.Context) ([]*Connector, error) {
	ctx, cancel := context.WithTimeout(ctx, ReadTimeout)
	defer cancel()
	var responses map[string]connectorResponse
	if err := c.call(ctx, http.MethodGet, nil, "/connectors?expand=status&expand=info", &responses); err != nil {
		return nil, err
	}
	all := make([]*Connector, 0, len(responses))
	for _, name := range slices.Sorted(maps.Keys(responses)) {
		all = append(all, newConnector(name, responses[name]))
	}
	return all, nil
}

// Connector returns the connector with the given name, or admin.ErrNotFound.
func (c *Client) Connector(ctx context.Context, name string) (*Connector, error) {
	all, err := c.Connectors(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(connector *Connector) bool { return connector.Name == name })
	if i < 0 {
		return nil, admin.Errorf(admin.ErrNotFound, "%s has no connector %s", c, humanize.Name(name))
	}
	return all[i], nil
}

func newConnector(name string, r connectorResponse) *Connector {
	config := r.Info.Config
	var secrets *redactor
	status := func(s stateResponse) Status {
		result := Status{State: cmp.Or(s.State, "UNKNOWN"), Worker: s.Worker}
		if s.State != Failed || s.Trace == "" {
			return result
		}
		if secrets == nil {
			secrets = newRedactor(config)
		}
		result.Trace = secrets.redact(s.Trace)
		result.Error = rootCause(result.Trace)
		return result
	}
	c := &Connector{
		Name: name, Type: cmp.Or(r.Status.Type, "unknown"), Status: status(r.Status.Connector),
		Tasks: []Task{}, Topics: []string{}, Config: map[string]string{}, config: config,
	}
	for key, value := range config {
		c.Config[key] = publicValue(key, value)
	}
	c.Class = c.Config["connector.class"]
	for _, t := range r.Status.Tasks {
		c.Tasks = append(c.Tasks, Task{t.ID, status(t)})
	}
	slices.SortFunc(c.Tasks, func(a, b Task) int { return cmp.Compare(a.ID, b.ID) })

	// A worker that lacks the connector's class does not know its type. Some sources have the config "topics" too.
	isSink := c.Type == "sink" || c.Type == "unknown" && config["topics"]+config["topics.regex"] != ""
	if isSink {
		c.Group = cmp.Or(strings.TrimSpace(config["consumer.override.group.id"]), "connect-"+name)
	}
	if topics := c.Config["topics"]; isSink && topics != hidden {
		c.Topics = append(c.Topics, strings.Fields(strings.ReplaceAll(topics, ",", " "))...)
	}
	c.HasUnknownTopics = len(c.Topics) == 0
	return c
}

// FillTopics asks which topics each connector with HasUnknownTopics has used (KIP-558). They stay unknown if the
// worker does not track them, or fails to respond.
func (c *Client) FillTopics(ctx context.Context, connectors ...*Connector) {
	ctx, cancel := context.WithTimeout(ctx, ReadTimeout)
	defer cancel()
	var requests errgroup.Group
	requests.SetLimit(maxConcurrentRequests)
	for _, connector := range connectors {
		if !connector.HasUnknownTopics {
			continue
		}
		requests.Go(func() error {
			var used map[string]struct{ Topics []string }
			if c.call(ctx, http.MethodGet, connector, "/topics", &used) == nil {
				connector.Topics = append(connector.Topics, used[connector.Name].Topics...)
				slices.Sort(connector.Topics)
				connector.HasUnknownTopics = false
			}
			return nil
		})
	}
	_ = requests.Wait() // No request returns an error.
}

// HasFailure reports whether the connector or one of its tasks has failed.
func (c *Connector) HasFailure() bool {
	return c.State == Failed || slices.ContainsFunc(c.Tasks, func(t Task) bool { return t.State == Failed })
}

// EachStatus calls change with the status of the connector and of each task.
func (c *Connector) EachStatus(change func(*Status)) {
	change(&c.Status)
	for i := range c.Tasks {
		change(&c.Tasks[i].Status)
	}
}

// usesTopic reports whether the connector has used a topic, or its config selects it. A connector that has failed
// at its start has used none.
func (c *Connector) usesTopic(topic string) bool {
	if slices.Contains(c.Topics, topic) {
		return true
	}
	if c.Group != "" {
		isMatch, _ := regexp.MatchString("^(?:"+c.config["topics.regex"]+")$", topic) // Go lacks some of Java's syntax.
		return isMatch
	}
	prefix := c.config["topic.prefix"]
	return topic == c.config["topic"] || topic == c.config["kafka.topic"] ||
		prefix != "" && strings.HasPrefix(topic, prefix)
}

// rootCause returns the innermost exception of a Java stack trace, without its package. The outer ones, such as
// "Exiting WorkerSinkTask due to unrecoverable exception", are the same for every failure.
func rootCause(trace string) string {
	if _, cause, ok := strings.CutLast(trace, "\nCaused by: "); ok {
		trace = cause
	}
	var message strings.Builder
	for line := range strings.Lines(trace) {
		if patterns().frame.MatchString(line) {
			break
		}
		message.WriteString(line)
	}
	return summarize(patterns().exceptionClass.ReplaceAllString(message.String(), "$1"))
}

// summarize returns the start of a message on one line.
func summarize(message string) string {
	const maxBytes = 500
	line := strings.Join(strings.Fields(message), " ")
	if len(line) > maxBytes {
		line = strings.ToValidUTF8(line[:maxBytes], "") + "…"
	}
	return humanize.Line(line)
}
