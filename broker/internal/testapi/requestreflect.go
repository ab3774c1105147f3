package testapi

import (
	"fmt"
	"iter"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/protocol"
)

// This file splits requests and builds and merges responses for any API by reflecting on kmsg field
// names. That is slow, but it runs only for a request that a rule can match.

// entry identifies a part of a request or response: the message itself, or an element of one of its
// entry lists. It inherits the names of the entries that enclose it.
type entry struct {
	group, topic string
	partition    int32
}

const noPartition = -1

// isEntryList reports whether a field lists groups, topics or partitions, or elements that enclose them.
func isEntryList(field reflect.StructField) bool {
	switch field.Name {
	case "Groups", "GroupIDs", "CoordinatorKeys", "Coordinators", "Topics", "TopicNames", "Partitions",
		"Resources", "Transactions", "Markers", "Dirs":
		return field.Type.Kind() == reflect.Slice
	}
	return false
}

// entryLists returns the indexes of the entry lists of t, which need not be a struct.
func entryLists(t reflect.Type) (indexes []int) {
	if t.Kind() != reflect.Struct {
		return nil
	}
	for i := range t.NumField() {
		if isEntryList(t.Field(i)) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// hasEntryErrors reports whether the response to req has an error code for each group, topic or partition.
func hasEntryErrors(req kmsg.Request) bool {
	if req.Key() == kmsg.DescribeLogDirs.Int16() { // Its error codes are those of the directories.
		return false
	}
	t := reflect.TypeOf(req.ResponseKind()).Elem()
	return slices.ContainsFunc(entryLists(t), func(i int) bool { return holdsErrorCode(t.Field(i).Type.Elem()) })
}

// holdsErrorCode reports whether t or the elements of one of its entry lists have an error code.
func holdsErrorCode(t reflect.Type) bool {
	if t.Kind() != reflect.Struct {
		return false
	}
	_, hasCode := t.FieldByName("ErrorCode")
	return hasCode || slices.ContainsFunc(entryLists(t), func(i int) bool {
		return holdsErrorCode(t.Field(i).Type.Elem())
	})
}

// entryWalker traverses the entries of requests and responses.
type entryWalker struct {
	topicName func(id [16]byte) string
}

// describe returns the entry of v, which is a message or an element of the named list of parent.
func (w entryWalker) describe(v reflect.Value, list string, parent entry) entry {
	e := parent
	switch {
	case v.Kind() == reflect.Int32:
		e.partition = int32(v.Int())
		return e
	case v.Kind() == reflect.String && list == "TopicNames":
		e.topic = v.String()
		return e
	case v.Kind() == reflect.String:
		e.group = v.String()
		return e
	}

	for _, name := range []string{"Group", "GroupID", "CoordinatorKey", "Key"} {
		if group := stringField(v, name); group != "" {
			e.group = group
		}
	}
	if id := v.FieldByName("TopicID"); id.IsValid() && !id.IsZero() {
		e.topic = w.topicName(id.Interface().([16]byte))
	}
	if topic := stringField(v, "Topic"); topic != "" {
		e.topic = topic
	}
	if partition := v.FieldByName("Partition"); partition.Kind() == reflect.Int32 {
		e.partition = int32(partition.Int())
	}
	if kind := v.FieldByName("ResourceType"); kind.IsValid() {
		switch kind.Interface() {
		case kmsg.ConfigResourceTypeTopic:
			e.topic = stringField(v, "ResourceName")
		case kmsg.ConfigResourceTypeGroupConfig:
			e.group = stringField(v, "ResourceName")
		}
	}
	return e
}

// stringField returns a field of type string or *string, or "" if it is missing or nil.
func stringField(v reflect.Value, name string) string {
	if field := reflect.Indirect(v.FieldByName(name)); field.Kind() == reflect.String {
		return field.String()
	}
	return ""
}

// children iterates over the elements of the entry lists of v, whose entry is e.
func (w entryWalker) children(v reflect.Value, e entry) iter.Seq2[reflect.Value, entry] {
	return func(yield func(reflect.Value, entry) bool) {
		for _, i := range entryLists(v.Type()) {
			for _, child := range v.Field(i).Seq2() {
				if !yield(child, w.describe(child, v.Type().Field(i).Name, e)) {
					return
				}
			}
		}
	}
}

// visit calls do for v, whose entry is e, and for all entries within it.
func (w entryWalker) visit(v reflect.Value, e entry, do func(reflect.Value, entry)) {
	do(v, e)
	for child, childEntry := range w.children(v, e) {
		w.visit(child, childEntry, do)
	}
}

// filter returns a copy of v, whose entry is e, with the innermost entries that keep accepts and those
// that enclose them. isKept reports whether there are any. A null list, which often means "all", stays
// null, and no other list becomes null.
func (w entryWalker) filter(v reflect.Value, e entry, keep func(entry) bool) (result reflect.Value, isKept bool) {
	result = reflect.New(v.Type()).Elem()
	result.Set(v)
	isInnermost := true
	for _, i := range entryLists(v.Type()) {
		list := v.Field(i)
		if list.Len() == 0 {
			continue
		}
		isInnermost = false
		kept := reflect.MakeSlice(list.Type(), 0, 0)
		for _, child := range list.Seq2() {
			if part, ok := w.filter(child, w.describe(child, v.Type().Field(i).Name, e), keep); ok {
				kept = reflect.Append(kept, part)
				isKept = true
			}
		}
		result.Field(i).Set(kept)
	}
	if isInnermost {
		return result, keep(e)
	}
	return result, isKept
}

// merge adds the error code and the entries of the response from to the response to. Both have the entry e.
// Clients expect each group and topic once, so the partitions are added to an existing element.
func (w entryWalker) merge(to, from reflect.Value, e entry) {
	if code := errorCode(from); code != 0 {
		setErrorCode(to, code)
	}
	for _, i := range entryLists(from.Type()) {
		list, name := to.Field(i), from.Type().Field(i).Name
		for _, child := range from.Field(i).Seq2() {
			if same := w.findElement(list, name, child, e); same.IsValid() {
				w.merge(same, child, w.describe(child, name, e))
			} else {
				list.Set(reflect.Append(list, child))
			}
		}
	}
}

// findElement returns the element of a list of parent that encloses the same resource as wanted. It returns
// the zero Value if there is none, or if such elements enclose nothing.
func (w entryWalker) findElement(list reflect.Value, name string, wanted reflect.Value, parent entry) reflect.Value {
	if len(entryLists(wanted.Type())) == 0 {
		return reflect.Value{}
	}
	type identity struct {
		entry
		transactionalID string
		producerID      int64
	}
	identify := func(v reflect.Value) identity {
		id := identity{entry: w.describe(v, name, parent), transactionalID: stringField(v, "TransactionalID")}
		if producerID := v.FieldByName("ProducerID"); producerID.IsValid() {
			id.producerID = producerID.Int()
		}
		return id
	}
	wantedID := identify(wanted)
	for _, element := range list.Seq2() {
		if identify(element) == wantedID {
			return element
		}
	}
	return reflect.Value{}
}

// reencode returns resp as a client would decode it. The result is a plain kmsg response that shares no
// memory with the handler, so it may be changed. The log segments that resp references are released.
func reencode(resp kmsg.Response, version int16) kmsg.Response {
	resp.SetVersion(version)
	decoded := kmsg.ResponseForKey(resp.Key())
	decoded.SetVersion(version)
	if err := decoded.ReadFrom(resp.AppendTo(nil)); err != nil {
		panic(fmt.Sprintf("failed to decode the broker's own %s response: %v", protocol.APIName(resp.Key()), err))
	}
	return decoded
}

func hasAnyError(resp kmsg.Response) (found bool) {
	protocol.EachErrorCode(resp, resp.GetVersion(), func(int16) { found = true })
	return found
}

// errorCode returns the error code of an entry of a response, or 0 if it has none.
func errorCode(v reflect.Value) int16 {
	if v.Kind() != reflect.Struct || !v.FieldByName("ErrorCode").IsValid() {
		return 0
	}
	return int16(v.FieldByName("ErrorCode").Int())
}

// setErrorCode sets the error code of an entry of a response, if it has one. As in Kafka, an entry with an
// error has no offsets, leader or records.
func setErrorCode(v reflect.Value, code int16) {
	if v.Kind() != reflect.Struct || !v.FieldByName("ErrorCode").IsValid() {
		return
	}
	v.FieldByName("ErrorCode").SetInt(int64(code))
	if code == 0 {
		return
	}
	for _, name := range []string{
		"BaseOffset", "Offset", "EndOffset", "HighWatermark", "LowWatermark", "LastStableOffset", "Leader", "NodeID",
	} {
		if field := v.FieldByName(name); field.CanInt() {
			field.SetInt(-1)
		}
	}
	for _, name := range []string{"RecordBatches", "Records", "AcquiredRecords", "AbortedTransactions"} {
		if field := v.FieldByName(name); field.Kind() == reflect.Slice {
			field.Set(reflect.MakeSlice(field.Type(), 0, 0))
		}
	}
}

// buildErrorResponse returns a response with the given error code for every entry in the request.
func buildErrorResponse(api handlers.API, body kmsg.Request, code int16) kmsg.Response {
	resp := body.ResponseKind()
	if move, ok := body.(*kmsg.AlterReplicaLogDirsRequest); ok { // The response has no directories.
		for i := range move.Dirs {
			fillErrorEntries(reflect.ValueOf(move.Dirs[i]), reflect.ValueOf(resp).Elem(), code)
		}
	}
	hasEntries := fillErrorEntries(reflect.ValueOf(body).Elem(), reflect.ValueOf(resp).Elem(), code)
	if fetch, ok := resp.(*kmsg.FetchResponse); ok {
		if hasEntries { // Clients ignore partition errors if the top-level error is set.
			fetch.ErrorCode = 0
		}
		return &protocol.FetchResponse{FetchResponse: fetch}
	}
	// Reflection set no error code, because the response's fields do not mirror the request's. Use
	// the API's generic error response.
	if !hasAnyError(resp) {
		return api.ErrorResponse(body.GetVersion(), kerr.TypedErrorForCode(code))
	}
	return resp
}

// fillErrorEntries adds an error entry to resp for each entry in req, and reports whether it added
// any.
func fillErrorEntries(req, resp reflect.Value, code int16) (hasEntries bool) {
	setErrorCode(resp, code)
	for i := range resp.NumField() {
		field := resp.Field(i)
		name := resp.Type().Field(i).Name
		if field.Kind() != reflect.Slice || !holdsErrorCode(field.Type().Elem()) {
			continue
		}
		from := req.FieldByName(name)
		_, hasCode := field.Type().Elem().FieldByName("ErrorCode")
		if hasCode && (!from.IsValid() || from.Len() == 0) {
			// The field names may differ, as with CoordinatorKeys and Coordinators.
			from = firstNonEmptyArray(req)
		}
		if !from.IsValid() {
			continue
		}
		for i := range from.Len() {
			element := reflect.New(field.Type().Elem())
			element.Interface().(interface{ Default() }).Default()
			copyKeyFields(from.Index(i), element.Elem())
			if from.Index(i).Kind() == reflect.Struct {
				fillErrorEntries(from.Index(i), element.Elem(), code)
			} else {
				setErrorCode(element.Elem(), code)
			}
			field.Set(reflect.Append(field, element.Elem()))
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
func copyKeyFields(from, to reflect.Value) {
	for _, name := range []string{
		"Topic", "TopicID", "Partition", "Group", "GroupID", "Key", "TransactionalID", "ProducerID", "ResourceType",
		"ResourceName", "MemberID", "InstanceID",
	} {
		if from.Kind() == reflect.Struct {
			assignField(to.FieldByName(name), from.FieldByName(name))
		} else if assignField(to.FieldByName(name), from) {
			return
		}
	}
}

// assignField sets field to value or to a pointer to it, and reports whether their types allow that. Either
// may be the zero Value.
func assignField(field, value reflect.Value) bool {
	switch {
	case !field.IsValid() || !value.IsValid():
		return false
	case field.Type() == value.Type():
		field.Set(value)
	case field.Type() == reflect.PointerTo(value.Type()):
		field.Set(reflect.New(value.Type()))
		field.Elem().Set(value)
	default:
		return false
	}
	return true
}
