package testapi

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/protocol"
)

// This file inspects requests and builds error responses for any API by reflecting on kmsg field
// names. That is slow, but it runs only when faults are configured.

// requestResources holds the topics, partitions and groups that a request references.
type requestResources struct {
	topics    map[string][]int32 // Partitions by topic; empty means the whole topic.
	groups    []string
	allTopics bool // The request is a Metadata request for all topics.
}

func (n requestResources) contains(topic string, partition *int32) bool {
	selectsAll := topic == "" && partition == nil
	if selectsAll || n.allTopics {
		return true
	}
	for name, partitions := range n.topics {
		if (topic == "" || topic == name) &&
			(partition == nil || len(partitions) == 0 || slices.Contains(partitions, *partition)) {
			return true
		}
	}
	return false
}

func extractResources(body kmsg.Request, topicName func(id [16]byte) string) requestResources {
	n := requestResources{topics: map[string][]int32{}}
	if m, ok := body.(*kmsg.MetadataRequest); ok {
		n.allTopics = m.Topics == nil
	}
	n.collect(reflect.ValueOf(body).Elem(), "", topicName)
	return n
}

// collect adds the resources in the struct v, recursively. topic is the enclosing topic, if any.
func (n *requestResources) collect(v reflect.Value, topic string, topicName func(id [16]byte) string) {
	if id := v.FieldByName("TopicID"); id.IsValid() && !id.IsZero() {
		topic = topicName(id.Interface().([16]byte))
	}
	if name := reflect.Indirect(v.FieldByName("Topic")); name.Kind() == reflect.String && name.String() != "" {
		topic = name.String()
	}
	if topic != "" {
		n.topics[topic] = append(n.topics[topic], partitionIDs(v)...)
	}
	for i := range v.NumField() {
		field := v.Field(i)
		switch name := v.Type().Field(i).Name; {
		case name == "Group" || name == "CoordinatorKey":
			n.groups = append(n.groups, field.String())
		case (name == "Groups" || name == "CoordinatorKeys") && field.Type() == reflect.TypeFor[[]string]():
			n.groups = append(n.groups, field.Interface().([]string)...)
		case name == "TopicNames":
			for _, topic := range field.Interface().([]string) {
				n.topics[topic] = nil
			}
		case field.Kind() == reflect.Slice && field.Type().Elem().Kind() == reflect.Struct:
			for i := range field.Len() {
				n.collect(field.Index(i), topic, topicName)
			}
		}
	}
}

func partitionIDs(v reflect.Value) []int32 {
	if field := v.FieldByName("Partition"); field.IsValid() && field.Kind() == reflect.Int32 {
		return []int32{int32(field.Int())}
	}
	if field := v.FieldByName("Partitions"); field.IsValid() && field.Type() == reflect.TypeFor[[]int32]() {
		return field.Interface().([]int32)
	}
	return nil
}

// buildErrorResponse returns a response with the given error code for every entry in the request.
func buildErrorResponse(api handlers.API, body kmsg.Request, code int16) kmsg.Response {
	resp := body.ResponseKind()
	hasEntries := fillErrorEntries(reflect.ValueOf(body).Elem(), reflect.ValueOf(resp).Elem(), code)
	if fetch, ok := resp.(*kmsg.FetchResponse); ok {
		if hasEntries { // Clients ignore partition errors if the top-level error is set.
			fetch.ErrorCode = 0
		}
		return &protocol.FetchResponse{FetchResponse: fetch}
	}
	hasError := false
	protocol.EachErrorCode(resp, body.GetVersion(), func(int16) { hasError = true })
	// Reflection set no error code, because the response's fields do not mirror the request's. Use
	// the API's generic error response.
	if !hasError {
		return api.ErrorResponse(body.GetVersion(), kerr.TypedErrorForCode(code))
	}
	return resp
}

// fillErrorEntries adds an error entry to resp for each entry in req, and reports whether it added
// any.
func fillErrorEntries(req, resp reflect.Value, code int16) (hasEntries bool) {
	if errorCode := resp.FieldByName("ErrorCode"); errorCode.IsValid() {
		errorCode.SetInt(int64(code))
	}
	for i := range resp.NumField() {
		field := resp.Field(i)
		name := resp.Type().Field(i).Name
		if field.Kind() != reflect.Slice || field.Type().Elem().Kind() != reflect.Struct {
			continue
		}
		from := req.FieldByName(name)
		if _, coded := field.Type().Elem().FieldByName("ErrorCode"); coded && (!from.IsValid() || from.Len() == 0) {
			// The field names may differ, as with CoordinatorKeys and Coordinators.
			from = firstNonEmptyArray(req)
		}
		if !from.IsValid() {
			continue
		}
		for i := range from.Len() {
			entry := reflect.New(field.Type().Elem())
			entry.Interface().(interface{ Default() }).Default()
			copyKeyFields(from.Index(i), entry.Elem())
			if from.Index(i).Kind() == reflect.Struct {
				fillErrorEntries(from.Index(i), entry.Elem(), code)
			} else if errorCode := entry.Elem().FieldByName("ErrorCode"); errorCode.IsValid() {
				errorCode.SetInt(int64(code))
			}
			field.Set(reflect.Append(field, entry.Elem()))
			hasEntries = true
		}
	}
	return hasEntries
}

// firstNonEmptyArray returns the first non-empty array field of req, or the zero Value.
func firstNonEmptyArray(req reflect.Value) reflect.Value {
	for i := range req.NumField() {
		if f := req.Field(i); f.Kind() == reflect.Slice && f.Type().Elem().Kind() != reflect.Uint8 && f.Len() > 0 {
			return f
		}
	}
	return reflect.Value{}
}

// copyKeyFields copies the identifying fields of a request entry to a response entry. If from is a
// scalar, it is stored in the first key field of the same type.
func copyKeyFields(from, entry reflect.Value) {
	for _, name := range []string{
		"Topic", "TopicID", "Partition", "Group", "Key", "TransactionalID", "ResourceType", "ResourceName", "MemberID",
		"InstanceID",
	} {
		to := entry.FieldByName(name)
		if from.Kind() == reflect.Struct {
			if same := from.FieldByName(name); same.IsValid() && to.IsValid() && same.Type() == to.Type() {
				to.Set(same)
			}
			continue
		}
		switch {
		case !to.IsValid():
		case from.Type() == to.Type():
			to.Set(from)
			return
		case to.Type() == reflect.PointerTo(from.Type()):
			to.Set(reflect.New(from.Type()))
			to.Elem().Set(from)
			return
		}
	}
}
