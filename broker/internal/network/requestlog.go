package network

import (
	"context"
	"log/slog"
	"reflect"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// maxLoggedMessageBytes limits the text of one request or response in the request log.
const maxLoggedMessageBytes = 1800

// requestLogEntry is the request log line of a request whose response is not ready yet.
type requestLogEntry struct {
	log   *slog.Logger
	start time.Time
	attrs []any
}

// newRequestLogEntry returns nil unless kafka.request.logger is at the debug level. It formats req
// immediately, because the request buffer is reused.
func (c *conn) newRequestLogEntry(h protocol.Header, req kmsg.Request) *requestLogEntry {
	if c.group.requestLog == nil || !c.group.requestLog.Enabled(c.ctx, slog.LevelDebug) {
		return nil
	}
	return &requestLogEntry{log: c.group.requestLog, start: time.Now(), attrs: []any{
		"api", kmsg.NameForKey(h.Key), "version", h.Version, "correlationId", h.CorrelationID, "clientId", h.ClientID,
		"principal", c.principal, "remote", c.remote, "listener", c.listener, "request", formatMessage(req),
	}}
}

// write logs the entry. resp is nil for a Produce request with acks=0.
func (e *requestLogEntry) write(resp kmsg.Response) {
	e.log.Log(
		context.Background(),
		slog.LevelDebug,
		"Completed request",
		append(e.attrs, "response", formatMessage(resp), "duration", time.Since(e.start))...,
	)
}

// formatMessage returns a request or response as text without secrets or user data. It shows
// numbers and the strings that isPublicField lists, and only the length of byte fields.
func formatMessage(message any) string {
	text := appendValue(nil, "", reflect.ValueOf(message))
	if len(text) > maxLoggedMessageBytes {
		return string(text[:maxLoggedMessageBytes]) + "..."
	}
	return string(text)
}

// isPublicField reports whether a string field holds a name. It is an allowlist, so the fields of
// future APIs are hidden. Error messages are hidden because they can quote a config value.
func isPublicField(name string) bool {
	switch name {
	case "Topic", "Topics", "TopicNames", "SubscribedTopicNames", "Name", "Group", "Groups", "MemberID", "InstanceID",
		"LeaderID",
		"TransactionalID", "TransactionalIDs", "CoordinatorKey", "CoordinatorKeys", "ResourceName", "ConfigNames",
		"Principal",
		"Host", "Rack", "RackID", "ClusterID", "Protocol", "ProtocolType", "State", "Mechanism", "SupportedMechanisms",
		"ClientID", "ClientSoftwareName", "ClientSoftwareVersion", "Dir":
		return true
	}
	return false
}

func appendValue(dst []byte, field string, v reflect.Value) []byte {
	switch kind := v.Kind(); {
	case kind == reflect.Pointer:
		return appendValue(dst, field, v.Elem())
	case kind == reflect.Struct:
		return appendStruct(dst, v)
	case kind == reflect.String && isPublicField(field):
		return append(dst, v.String()[:min(v.Len(), maxLoggedMessageBytes)]...)
	case kind == reflect.Array && v.CanConvert(reflect.TypeFor[metadata.UUID]()):
		return append(dst, v.Convert(reflect.TypeFor[metadata.UUID]()).Interface().(metadata.UUID).String()...)
	case kind == reflect.Slice:
		return appendSlice(dst, field, v)
	case kind == reflect.Bool:
		return strconv.AppendBool(dst, v.Bool())
	case v.CanInt():
		return strconv.AppendInt(dst, v.Int(), 10)
	case v.CanUint():
		return strconv.AppendUint(dst, v.Uint(), 10)
	case v.CanFloat():
		return strconv.AppendFloat(dst, v.Float(), 'g', -1, 64)
	case !v.IsValid():
		return append(dst, "null"...)
	}
	return append(dst, "[hidden]"...)
}

func appendSlice(dst []byte, field string, v reflect.Value) []byte {
	if v.Type().Elem().Kind() == reflect.Uint8 {
		return append(strconv.AppendInt(append(dst, '('), int64(v.Len()), 10), " bytes)"...)
	}
	dst = append(dst, '[')
	for i := 0; i < v.Len() && len(dst) <= maxLoggedMessageBytes; i++ {
		if i > 0 {
			dst = append(dst, ' ')
		}
		dst = appendValue(dst, field, v.Index(i))
	}
	return append(dst, ']')
}

// appendStruct omits the empty fields, most of which do not exist in the message's version.
func appendStruct(dst []byte, v reflect.Value) []byte {
	dst = append(dst, '{')
	start := len(dst)
	for i := range v.NumField() {
		f := v.Type().Field(i)
		value := v.Field(i)
		isNumber := value.CanInt() || value.CanUint() || value.CanFloat()
		isHidden := !f.IsExported() || f.Name == "Version" || f.Name == "UnknownTags"
		isEmpty := !isNumber && value.IsZero()
		if isHidden || isEmpty {
			continue
		}
		if len(dst) > start {
			dst = append(dst, ' ')
		}
		dst = appendValue(append(append(dst, f.Name...), ':'), f.Name, value)
	}
	return append(dst, '}')
}
