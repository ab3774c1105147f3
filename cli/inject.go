package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"minikafka/internal/lib/humanize"
)

const (
	defaultControlURL = "http://127.0.0.1:8079"
	// controlTimeout exceeds the time after which the broker reports a timeout itself.
	controlTimeout          = 2 * time.Minute
	maxControlResponseBytes = 1 << 20
)

func injectCommand() *cobra.Command {
	cmd := parentCommand("inject", "Cause a rebalance, a lost ack or an outage in a development broker",
		injectFailCommitCommand(), injectRebalanceCommand(), injectEvictCommand(), injectReplayCommand(),
		injectLoseAckCommand(), injectRejectCommand(), injectMoveLeaderCommand(),
		injectNodeCommand("kill", "End a node like kill -9, without a controlled shutdown"),
		injectNodeCommand("stop", "Shut a node down, after moving its partitions' leaders"),
		injectNodeCommand("start", "Start a node that was stopped or killed"))
	cmd.Long = `Cause an event in a running minikafka dev, to see how an application copes with it.

The commands for nodes always work. The others need the test API, which a secured broker and the container image
serve only with minikafka.http.test.api.enable=true.`
	return cmd
}

func injectFailCommitCommand() *cobra.Command {
	return withControlAPI(&cobra.Command{
		Use:     "fail-commit GROUP",
		Short:   "Fail the next commit of a group by evicting the member that sends it",
		Example: "minikafka inject fail-commit billing",
	}, func(api controlAPI, args []string) (string, error) {
		var rule struct{ ID int }
		err := api.post("/fail-commit", map[string]any{"group": args[0], "mustExist": true}, &rule)
		return fmt.Sprintf("The next commit of a record by group %s will fail (fault rule %d).",
			humanize.Name(args[0]), rule.ID), err
	})
}

func injectRebalanceCommand() *cobra.Command {
	return withControlAPI(&cobra.Command{
		Use:     "rebalance GROUP",
		Short:   "Make the members of a group revoke their partitions and get them again",
		Example: "minikafka inject rebalance billing",
	}, func(api controlAPI, args []string) (string, error) {
		err := api.postAndAwait("/rebalance", map[string]any{"group": args[0]}, "The rebalance has started.")
		return fmt.Sprintf("Group %s has revoked partitions in a rebalance.", humanize.Name(args[0])), err
	})
}

func injectEvictCommand() *cobra.Command {
	return withControlAPI(&cobra.Command{
		Use:   "evict GROUP [MEMBER]",
		Short: "Remove members from a group as if their sessions had expired",
		Long: "Remove members from a group as if their sessions had expired. MEMBER is a member ID, an instance ID " +
			"or a client ID. The default is all members.",
		Example: "minikafka inject evict billing",
	}, func(api controlAPI, args []string) (string, error) {
		request := map[string]any{"group": args[0]}
		if len(args) > 1 {
			request["member"] = args[1]
		}
		var response struct{ Members []string }
		err := api.post("/evict", request, &response)
		return fmt.Sprintf("Evicted %s from group %s.",
			humanize.Count(len(response.Members), "member"), humanize.Name(args[0])), err
	})
}

func injectReplayCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "replay GROUP TOPIC",
		Short:   "Rewind a group's offsets, so that it processes records again",
		Example: "minikafka inject replay billing orders --last 1",
	}
	last := cmd.Flags().Int64("last", 0, "number of records of each partition to deliver again (default: all)")
	return withControlAPI(cmd, func(api controlAPI, args []string) (string, error) {
		request := map[string]any{"group": args[0], "topic": args[1]}
		if cmd.Flags().Changed("last") {
			request["last"] = *last
		}
		err := api.postAndAwait("/replay", request,
			"The offsets were rewound, so the group receives the records again when it next starts.")
		return fmt.Sprintf("Group %s has fetched records of %s again.", humanize.Name(args[0]), args[1]), err
	})
}

func injectLoseAckCommand() *cobra.Command {
	return injectWriteFaultCommand(&cobra.Command{
		Use:     "lose-ack TOPIC",
		Short:   "Store the next write to a topic, but close the connection instead of responding",
		Example: "minikafka inject lose-ack orders",
	}, "will be stored without an acknowledgement")
}

func injectRejectCommand() *cobra.Command {
	return injectWriteFaultCommand(&cobra.Command{
		Use:     "reject TOPIC",
		Short:   "Fail the next write to a topic with an error that clients do not retry",
		Example: "minikafka inject reject orders --times 3",
	}, "will fail with INVALID_RECORD")
}

// injectWriteFaultCommand makes cmd add a rule through the endpoint that has its name.
func injectWriteFaultCommand(cmd *cobra.Command, effect string) *cobra.Command {
	times := cmd.Flags().Int("times", 1, "number of writes to affect")
	topicRequest := addPartitionFlag(cmd)
	return withControlAPI(cmd, func(api controlAPI, args []string) (string, error) {
		if *times < 1 {
			return "", usageError("invalid --times %d: must be at least 1", *times)
		}
		request := topicRequest(args[0])
		request["times"] = *times
		request["mustExist"] = true
		var rule struct{ ID int }
		err := api.post("/"+cmd.Name(), request, &rule)

		writes := "write"
		if *times > 1 {
			writes = humanize.Count(*times, "write")
		}
		target := "topic " + args[0]
		if partition, ok := request["partition"]; ok {
			target = fmt.Sprintf("partition %d of %s", partition, target)
		}
		return fmt.Sprintf("The next %s to %s %s (fault rule %d).", writes, target, effect, rule.ID), err
	})
}

// addPartitionFlag adds --partition to cmd. topicRequest returns the request for a topic and that flag.
func addPartitionFlag(cmd *cobra.Command) (topicRequest func(topic string) map[string]any) {
	partition := cmd.Flags().Int32P("partition", "p", 0, "only this partition (default: all)")
	return func(topic string) map[string]any {
		request := map[string]any{"topic": topic}
		if cmd.Flags().Changed("partition") {
			request["partition"] = *partition
		}
		return request
	}
}

func injectMoveLeaderCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "move-leader TOPIC",
		Short:   "Make other brokers the leaders of a topic's partitions",
		Example: "minikafka inject move-leader orders",
	}
	topicRequest := addPartitionFlag(cmd)
	return withControlAPI(cmd, func(api controlAPI, args []string) (string, error) {
		var response struct {
			Leaders []struct{ Partition, From, To int32 }
		}
		err := api.post("/move-leader", topicRequest(args[0]), &response)
		var moves []string
		for _, move := range response.Leaders {
			moves = append(moves,
				fmt.Sprintf("%s-%d from broker %d to %d", args[0], move.Partition, move.From, move.To))
		}
		return "Moved the leader of " + strings.Join(moves, ", ") + ".", err
	})
}

func injectNodeCommand(action, short string) *cobra.Command {
	return withControlAPI(&cobra.Command{
		Use:     action + "-node ID",
		Short:   short,
		Example: "minikafka inject " + action + "-node 1",
	}, func(api controlAPI, args []string) (string, error) {
		id, err := strconv.Atoi(args[0])
		if err != nil {
			return "", usageError("invalid node ID %q: must be a number, such as 1", args[0])
		}
		var node struct{ State string }
		err = api.post(fmt.Sprintf("/nodes/%d/%s", id, action), nil, &node)
		if node.State == "starting" {
			return fmt.Sprintf("Node %d is starting; it waits for a majority of the controllers.", id), err
		}
		return fmt.Sprintf("Node %d is %s.", id, node.State), err
	})
}

// withControlAPI adds --control-url to cmd, and makes it print the line that run returns without an error.
func withControlAPI(cmd *cobra.Command, run func(api controlAPI, args []string) (string, error)) *cobra.Command {
	connect := addControlURLFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		api, err := connect()
		if err != nil {
			return err
		}
		result, err := run(api, args)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), result)
		return err
	}
	return cmd
}

// addControlURLFlag adds --control-url to cmd. connect returns the API at that URL.
func addControlURLFlag(cmd *cobra.Command) (connect func() (controlAPI, error)) {
	address := cmd.Flags().String("control-url", "",
		"URL of the control port of minikafka dev (default: that of this directory's broker, else "+
			defaultControlURL+")")
	return func() (controlAPI, error) {
		if !cmd.Flags().Changed("control-url") {
			return findControlAPI(cmd)
		}
		parsed, err := url.Parse(*address)
		if err != nil || parsed.Host == "" || (parsed.Scheme != "http" && parsed.Scheme != "https") {
			return controlAPI{}, usageError("invalid --control-url %q: must be a URL such as %s",
				*address, defaultControlURL)
		}
		return controlAPI{ctx: cmd.Context(), url: strings.TrimSuffix(*address, "/")}, nil
	}
}

// controlAPI is the control port of the development mode.
type controlAPI struct {
	ctx context.Context //nolint:containedctx // It is the command's.
	url string
}

// postAndAwait causes the event of a group, and waits for its effect. If that wait fails or is interrupted, it removes
// the event's rule, which would fail later waits, and adds done to the error: a sentence on what has changed anyway.
func (api controlAPI) postAndAwait(path string, request map[string]any, done string) error {
	ctx, stop := signal.NotifyContext(api.ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	var rule struct{ ID int } // No signal ends this request, because only its response has the ID.
	if err := api.post(path, request, &rule); err != nil {
		return err
	}
	err := controlAPI{ctx, api.url}.post("/await-fault", map[string]any{"id": rule.ID}, &rule)
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = errors.New("the wait for the group was interrupted")
	}
	stop()
	// After an error, a reset has removed the rule, or the broker has stopped.
	if resp, err := api.open(http.MethodDelete, fmt.Sprint("/faults/", rule.ID), nil, controlTimeout); err == nil {
		_ = resp.Body.Close()
	}
	return fmt.Errorf("%w\n%s", err, done)
}

// post sends request, which may be nil, as JSON. It decodes the result into response unless that is nil.
func (api controlAPI) post(path string, request map[string]any, response any) error {
	resp, err := api.open(http.MethodPost, path, request, controlTimeout)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if response == nil && resp.StatusCode == http.StatusNoContent {
		return nil
	}
	if response == nil || json.NewDecoder(io.LimitReader(resp.Body, maxControlResponseBytes)).Decode(response) != nil {
		return api.unexpectedResponse(path, resp)
	}
	return nil
}

const wrongURL = "Set --control-url to the control port of minikafka dev, which its banner shows unless it is 8079"

// open is like post, but returns a successful response, whose body the caller must close. A timeout of 0 means none.
func (api controlAPI) open(method, path string, request map[string]any, timeout time.Duration) (*http.Response, error) {
	var body []byte
	if request != nil {
		body, _ = json.Marshal(request) // It has only strings and numbers.
	}
	req, err := http.NewRequestWithContext(api.ctx, method, api.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	// The control port rejects requests that have passed a proxy, so the environment must not select one.
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: timeout}
	resp, err := client.Do(req)
	if err != nil {
		return nil, exitErrorf(exitUnavailable, "failed to reach %s: %w\nStart a development broker with: minikafka\n%s",
			api.url, connectErrorCause(err), strings.Replace(wrongURL, "Set", "Or set", 1))
	}
	if resp.StatusCode < http.StatusBadRequest {
		return resp, nil
	}

	// The test API reports errors as plain text. Another port or program responds in another way.
	defer func() { _ = resp.Body.Close() }()
	body, _ = io.ReadAll(io.LimitReader(resp.Body, maxControlResponseBytes)) // A part of the message is enough.
	message := strings.TrimSpace(string(body))
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/plain") && message != "404 page not found" {
		return nil, exitErrorf(controlExitCode(resp.StatusCode), "%s", message)
	}
	return nil, api.unexpectedResponse(path, resp)
}

func (api controlAPI) unexpectedResponse(path string, resp *http.Response) error {
	return fmt.Errorf("unexpected response to %s %s%s: %s\n%s",
		resp.Request.Method, api.url, path, resp.Status, wrongURL)
}

func controlExitCode(status int) int {
	switch status {
	case http.StatusBadRequest:
		return exitUsage
	case http.StatusNotFound:
		return exitNotFound
	case http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return exitUnavailable
	}
	return exitFailure
}
