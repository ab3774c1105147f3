// Package components finds the configs that would have no effect, because the program does not link the
// optional component that implements them (docs/architecture.md).
package components

import (
	"fmt"
	"net/http"

	"minikafka/broker/internal/tasks"
	"minikafka/config"
	"minikafka/internal/spec/mirrorspec"
)

// Linked holds, for each optional component, whether the node has it.
type Linked struct{ Tasks, SchemaRegistry, Metrics, Console bool }

// The fixes for a missing component. They apply to broker.Options and to brokertest.Options.
const (
	AddTasks          = `import "minikafka/broker/brokertasks" and set Options.Tasks with brokertasks.New`
	AddSchemaRegistry = `import "minikafka/broker/brokerregistry" and set Options.SchemaRegistry to brokerregistry.New`
	AddMetrics        = `import "minikafka/broker/brokermetrics" and set Options.Metrics to brokermetrics.New`
	AddConsole        = `import "minikafka/broker/brokerconsole" and set Options.HTTP with brokerconsole.New`
)

// MissingError reports that the config or endpoint Name needs a component that is not linked.
type MissingError struct{ Name, Fix string }

func (e MissingError) Error() string {
	return fmt.Sprintf("%s needs a component that this broker does not link; %s", e.Name, e.Fix)
}

// NotFound returns the handler for an endpoint of a missing component.
func NotFound(fix string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, MissingError{r.URL.Path, fix}.Error(), http.StatusNotFound)
	})
}

// Missing returns an error for each config of c that enables a feature of a missing component.
func (l Linked) Missing(c tasks.Config) (missing []MissingError) {
	v := c.Values
	require := func(key interface{ Name() string }, isEnabled bool, fix string) {
		if isEnabled {
			missing = append(missing, MissingError{key.Name(), fix})
		}
	}
	// A dedicated controller runs neither tasks nor a schema registry.
	if !l.Tasks && config.IsBroker(v) {
		require(config.ApplySource, len(config.Get(v, config.ApplySource)) > 0, AddTasks)
		require(config.BalanceMode, config.Get(v, config.BalanceMode) != "off", AddTasks)
		require(config.BackupURL, config.Get(v, config.BackupURL) != "", AddTasks)
		for _, m := range c.Mirrors {
			missing = append(missing, MissingError{mirrorspec.MirrorKey(m.Name), AddTasks})
		}
	}
	if !l.SchemaRegistry && config.IsBroker(v) {
		listeners := config.SchemaRegistryListeners
		require(listeners, len(config.Get(v, listeners)) > 0, AddSchemaRegistry)
	}
	if !l.Metrics {
		require(config.HTTPMetricsToken, config.Get(v, config.HTTPMetricsToken) != "", AddMetrics)
		require(config.HTTPMetricsAnonymousEnable, config.Get(v, config.HTTPMetricsAnonymousEnable), AddMetrics)
		require(config.ClientTelemetryEnable, config.Get(v, config.ClientTelemetryEnable), AddMetrics)
	}
	if !l.Console {
		require(config.HTTPRemoteConsoleEnable, config.Get(v, config.HTTPRemoteConsoleEnable), AddConsole)
		require(config.HTTPAnonymousWriteEnable, config.Get(v, config.HTTPAnonymousWriteEnable), AddConsole)
		require(config.HTTPConsoleReadOnly, config.Get(v, config.HTTPConsoleReadOnly), AddConsole)
		require(config.HTTPConsoleRegistryURL, config.Get(v, config.HTTPConsoleRegistryURL) != "", AddConsole)
		require(config.HTTPConsoleConnectURL, config.Get(v, config.HTTPConsoleConnectURL) != "", AddConsole)
		anonymous := config.HTTPAnonymousConsoleEnable // It also applies to the schema registry.
		require(anonymous, config.Get(v, anonymous) && !l.SchemaRegistry, AddConsole)
	}
	return missing
}
