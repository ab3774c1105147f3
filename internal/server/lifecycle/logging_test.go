package lifecycle

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestPendingRegistrationIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged strings.Builder
		mgr := &Manager{machine: NewMachine(kmsg.NewBrokerRegistrationRequest(), time.Second)}
		mgr.opts.Logger = slog.New(slog.NewTextHandler(&logged, nil))
		require.Error(t, mgr.AwaitRegistration(t.Context(), time.Minute))
		synctest.Wait()
		require.Contains(t, logged.String(), "waiting for the controller to register this broker")
	})
}
