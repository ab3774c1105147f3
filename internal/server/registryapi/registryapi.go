// Package registryapi defines the interface between a node and its schema registry. It is separate from
// package schemaregistry, so that a node without a registry does not link the schema libraries.
package registryapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/registryspec"
)

// Service is the schema registry of one broker. schemaregistry.Service implements and documents the methods.
type Service interface {
	Start()
	Close()
	Apply(*metadata.Image, *metadata.Delta)
	Handler(Authenticator) http.Handler
	ServeCall(context.Context, *registryspec.Request) *registryspec.Response
	CheckProduce(context.Context) *kerr.Error
	RecentSchemas(*registryspec.SubjectRule) *registryspec.SchemaSet
	ConfirmedSchemas(_ *registryspec.SubjectRule, since time.Time) (*registryspec.SchemaSet, error)
	CheckHealth(*health.Node)
	Stats() *Stats
	DeleteSubjects(context.Context) error
	FindSchema(context.Context, SchemaQuery) (id int, _ Schema, _ error)
}

// SchemaQuery selects a schema by its GUID, else by its ID, and else as the latest version of Subject.
// With an ID, Subject only selects the context.
type SchemaQuery struct {
	Subject, GUID string
	ID            int
	// MinClaim omits a schema with the ID whose subjects all have a weaker claim on the data of Subject.
	MinClaim registryspec.Claim
	// OriginSubject, if not empty, is the Subject of a dead letter's original topic. A claim on its data also counts.
	OriginSubject string
}

// Schema converts between JSON and payloads. schemaformat.Schema implements and documents the methods.
type Schema interface {
	Encode(json []byte, message string) (payload []byte, err error)
	Decode(payload []byte, maxBytes int) (json []byte, err error)
}

// ErrNoSchema means that the registry has no usable schema for a SchemaQuery.
var ErrNoSchema = errors.New("the registry has no such schema")

// Authenticator returns the client of an HTTP request, or an error that is safe to send to it.
type Authenticator func(*http.Request) (security.Client, error)

// Errors of Options.Forward.
var (
	// ErrNotSent marks the errors after which the other broker cannot have the request.
	ErrNotSent = errors.New("request was not sent")
	// ErrBusy means that the request was not sent for lack of a connection. It says nothing about the other broker.
	ErrBusy = errors.New("all connections are busy")
)

// Options holds the dependencies of a Service. The functions are called only after Start or Apply.
type Options struct {
	NodeID int32
	Clock  clock.Clock
	Logger *slog.Logger
	// Authorizer is nil if authorization is disabled.
	Authorizer *security.Authorizer
	Audit      *security.AuditLogger
	Memory     *membudget.Pool // Nil if the node has no memory limit.
	Config     func() *config.Values
	Image      func() *metadata.Image
	// ConfirmMetadata reports whether Image includes every change from before the call. It may block.
	ConfirmMetadata func() bool
	// OpenLog returns the log of the registry's partition, or nil if it is unavailable.
	OpenLog func(leaderEpoch int32) coordinator.Log
	// CreateTopic creates the registry's topic. It returns nil if the topic exists.
	CreateTopic func(ctx context.Context) error
	// Controller sends a request to the active controller.
	Controller func(ctx context.Context, req kmsg.Request) (kmsg.Response, error)
	// Forward sends a request to the Service of another broker.
	Forward func(ctx context.Context, broker int32, req *registryspec.Request) (*registryspec.Response, error)
	// HasMembers reports whether a classic group, of which this broker is the coordinator, has members.
	HasMembers func(ctx context.Context, group string) (bool, error)
	// HasMembersOn is like HasMembers for a coordinator that cannot run the registry.
	HasMembersOn func(ctx context.Context, broker int32, group string) (bool, error)
	// MirrorStatus returns the status of the copies that this broker leads.
	MirrorStatus func() mirrorspec.Status
	// IsImplicit is true if the registry is enabled by a default instead of by the operator. It then leaves
	// a topic of another registry writable until a client changes something through this one.
	IsImplicit bool
	// HasTestKit allows DeleteSubjects on this broker.
	HasTestKit bool
	// OnRejection is called for each rejected request of the REST API. It may be nil.
	OnRejection func(*Rejection)
}

// Rejection is a request of the REST API that has failed with the status 409 or 422.
type Rejection struct {
	Client         security.Client
	RemoteAddress  string // The peer's host:port.
	UserAgent      string
	API            string // The operation's name in the audit log, such as "RegisterSchema".
	IsRegistration bool
	Subject        string // It is empty if the request names none.
	Code           int    // The response's error_code.
	Message        string
}

// Stats holds the metrics of a Service.
type Stats struct {
	// IsLeader is true if this broker has loaded the registry. Subjects, Versions and SkippedRecords are valid
	// only then. They include what is soft-deleted.
	IsLeader                           bool
	Subjects, Versions, SkippedRecords int
	// Succeeded, Rejected and Failed count the requests of clients with a 2xx, 4xx and 5xx status.
	Succeeded, Rejected, Failed int64
	// CachedResponses counts the requests that succeeded from the cache because the leader did not respond.
	CachedResponses int64
}
