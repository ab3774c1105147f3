// Package broker is the embeddable Kafka broker. It only wires components together, and starts and
// stops them in order.
//
//	b, err := broker.New(broker.Options{Config: values}) // values come from config.Load
//	if err := b.Start(ctx); err != nil { … }
//	defer b.Stop(ctx)
//
// A broker flushes each write before it acknowledges it, unless log.flush.interval.messages is above 1.
//
// This package links only the core. Each optional component is one import and one line before New:
//
//	o.SchemaRegistry = brokerregistry.New
//	o.Metrics = brokermetrics.New                   // /metrics and client telemetry
//	o.HTTP, err = brokerconsole.New(values, logger) // the web console
//	o.Tasks, err = brokertasks.New(ctx, values)     // state files, balancing, backups and mirroring
//
// A config of a missing component fails with the import to add. docs/compatibility-policy.md lists the
// supported Go API.
//
// # Subsystems
//
// A node consists of these packages. docs/architecture.md explains how they work together.
//
//	handlers               API dispatch, authorization and quotas
//	controller, metadata   metadata quorum and the immutable cluster image
//	lifecycle              registration, heartbeats and controlled shutdown
//	replication, logstore  partition leaders and followers, and their logs
//	replication/mirror     copies the records of mirror topics from another cluster
//	groupcoord             classic, consumer, share and streams groups; distributed locks are groups
//	txncoord               transactions and producer IDs
//	sharecoord             delivery state of share groups; sharefetch serves it on partition leaders
//	schemaregistry         the schema registry and its REST API
//	brokertasks            background tasks: state files (apply), balancing and mirror sync
//	health                 the rules that turn observed state into problems
//	membudget              the memory pool for everything that clients can grow
//
// # Components
//
// The node's own logic is in subpackages, none of which can refer to a Broker:
//
//	internal/network         listeners, connections, TLS, SASL and request memory
//	internal/interbroker     requests that coordinators send to other brokers
//	internal/coordinatorlog  a partition as the log of a coordinator
//	internal/dynamicconfig   current configuration: dynamic configs and provider reloads
//	internal/components      configs that need an optional component
//	internal/tasks           runner of background tasks
//	internal/nodehealth      startup phase, health probes and health snapshots
//	internal/logdirs         reaction to disk faults, and directory assignments
//	internal/clusterid       cluster ID of unformatted directories
//	internal/incarnation     registration request, and detection of a wiped disk
//	internal/initialtopics   topics to create at startup
//	internal/eventlog        log lines for metadata changes
//	internal/httpserver      HTTP server, Host and Origin checks, pprof
//	internal/metrics         Prometheus metrics and the console's history
//	internal/testapi         the test kit: events, waits, fault injection and reset
//	internal/shutdown        stack of stop functions
//
// # Adding a component
//
// Give it an options struct with the dependencies it needs. Create it in Broker.start or
// Broker.startBrokerRole after those dependencies, and push its stop function onto a stage of
// Broker.stops before the next step can fail. For a background task or a health check, follow
// docs/internals/extending.md.
package broker
