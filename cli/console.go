package cli

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin/schema"
	"minikafka/console"
	"minikafka/internal/kclient"
	"minikafka/internal/kclient/properties"
)

const allowWritesFlag = "allow-writes"

func consoleCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Serve the web console for any Kafka cluster",
		Long: `Serve the web console for a cluster, including Apache Kafka, with the TLS settings, the login,
the schema registry and the Kafka Connect URL of a profile or the other connection flags.

The console listens only on this computer, where every program and user can reach it with your permissions.
It is read-only without --allow-writes, and leaves out what the cluster cannot tell.`,
		Example: "minikafka console --profile production\nminikafka console -b localhost:9092 --allow-writes",
	}
	listen := cmd.Flags().String("listen", "127.0.0.1:9590", "loopback host:port to serve on; port 0 picks one")
	allowsWrites := cmd.Flags().Bool(allowWritesFlag, false, "let the console change the cluster")
	return withSession(addConnectFlag(addRegistryFlag(cmd)), func(s *session, _ []string) error {
		if _, _, err := net.SplitHostPort(*listen); err != nil || !isLoopbackHost(*listen) {
			return usageError("invalid --listen %s: must be a loopback address such as 127.0.0.1:9590, "+
				"because the console has no login of its own", *listen)
		}
		options, err := s.consoleOptions(*allowsWrites)
		if err != nil {
			return err
		}
		listener, err := new(net.ListenConfig).Listen(s.ctx, "tcp", *listen)
		if err != nil {
			return exitErrorf(exitFailure, "%w; choose another port with --listen 127.0.0.1:PORT", err)
		}
		handler := console.New(options)
		defer handler.Close()
		server := &http.Server{Handler: onlyLocalPages(handler), ReadHeaderTimeout: 10 * time.Second}
		defer func() { _ = server.Close() }()
		failed := make(chan error, 1)
		go func() { failed <- server.Serve(listener) }()

		ctx, stop := s.interruptible()
		defer stop()
		mode := map[bool]string{false: "Read-only console", true: "Console"}[*allowsWrites]
		s.printf("%s for %s: http://%s\n", mode, s.describeTarget(), listener.Addr())
		if err := s.out.Flush(); err != nil {
			return err
		}
		select {
		case err := <-failed:
			return fmt.Errorf("failed to serve the console: %w", err)
		case <-ctx.Done():
			s.unreachable.Store(nil) // An outage of the cluster does not make the command fail.
			return nil
		}
	})
}

// consoleOptions makes the clients of a read-only console read-only too, so that a mistake in it cannot write.
func (s *session) consoleOptions(allowsWrites bool) (o console.Options, err error) {
	o.AuthorizeWrite = func(*http.Request) error { return nil }
	o.Logger = slog.New(slog.NewTextHandler(s.stderr, nil))
	if !allowsWrites {
		o.ReadOnly = errors.New("the console is read-only; to make changes, start it with --" + allowWritesFlag)
		if s.props.IsReadOnly() {
			o.ReadOnly = properties.ErrReadOnly
		}
		s.props[properties.ReadOnlyProperty] = "true"
	}
	if s.props[schema.URLProperty] != "" {
		o.Registry = s.optionalRegistry()
	}
	if o.Connect, err = s.connectClient(); err != nil {
		return o, err
	}
	o.Remote = &console.Remote{Name: cmp.Or(s.profile, s.servers), TempDir: os.TempDir()}
	o.Remote.NewClient = func(opts ...kgo.Opt) (*kgo.Client, error) {
		if id := s.props["client.id"]; id != defaultClientID { // Quotas may depend on it.
			opts = append(opts, kgo.ClientID(id))
		}
		return s.newClient(opts...)
	}

	o.Remote.IsMiniKafka, err = kclient.IsMiniKafka(s.ctx, s.client)
	return o, err
}

func isLoopbackHost(address string) bool {
	host := (&url.URL{Host: address}).Hostname()
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || err == nil && ip.IsLoopback()
}

// onlyLocalPages keeps other sites in the user's browser from using the console, by a request to its address or by
// pointing their own name at it.
func onlyLocalPages(next http.Handler) http.Handler {
	protection := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		checked := r.WithContext(r.Context())
		if strings.HasPrefix(r.URL.Path, "/api/") {
			checked.Method = http.MethodPost // CrossOriginProtection always allows GET.
		}
		if !isLoopbackHost(r.Host) || protection.Check(checked) != nil {
			http.Error(w, "open the console at the address that minikafka console has printed", http.StatusForbidden)
			return
		}
		w.Header().Set("X-Content-Type-Options", "nosniff")
		next.ServeHTTP(w, r)
	})
}
