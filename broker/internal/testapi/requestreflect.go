package testapi

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/protocol"
)

// Faults read requests of every API, and refuse them, by the names that kmsg's fields have: it takes time, but only where tests ask for it.

// named is what a request names.
type named struct {
	topics map[string][]int32 // partitions; none: the whole topic
	groups []string
	all    bool // Metadata of all topics
}

func (n named) has(topic string, partition *int32) bool {
	if topic == "" && partition == nil || n.all {
		return true
	}
	for name, partitions := range n.topics {
		if (topic == "" || topic == name) && (partition == nil || len(partitions) == 0 || slices.Contains(partitions, *partition)) {
			return true
		}
	}
	return false
}

func whatIsNamed(body kmsg.Request, topicName func(id [16]byte) string) named {
	n := named{topics: map[string][]int32{}}
	if m, ok := body.(*kmsg.MetadataRequest); ok {
		n.all = m.Topics == nil
	}
	n.collect(reflect.ValueOf(body).Elem(), "", topicName)
	return n
}

// collect looks at a struct of a request; topic is the one that it is a part of.
func (n *named) collect(v reflect.Value, topic string, topicName func(id [16]byte) string) {
	if id := v.FieldByName("TopicID"); id.IsValid() && !id.IsZero() {
		topic = topicName(id.Interface().([16]byte))
	}
	if name := reflect.Indirect(v.FieldByName("Topic")); name.Kind() == reflect.String && name.String() != "" {
		topic = name.String()
	}
	if topic != "" {
		n.topics[topic] = append(n.topics[topic], numbersIn(v)...)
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

func numbersIn(v reflect.Value) []int32 {
	if one := v.FieldByName("Partition"); one.IsValid() && one.Kind() == reflect.Int32 {
		return []int32{int32(one.Int())}
	}
	if several := v.FieldByName("Partitions"); several.IsValid() && several.Type() == reflect.TypeFor[[]int32]() {
		return several.Interface().([]int32)
	}
	return nil
}

// refusalOf is an answer that has the code for all that the request names.
func refusalOf(api handlers.API, body kmsg.Request, code int16) kmsg.Response {
	resp := body.ResponseKind()
	rows := refuseRows(reflect.ValueOf(body).Elem(), reflect.ValueOf(resp).Elem(), code)
	if fetch, ok := resp.(*kmsg.FetchResponse); ok {
		if rows { // clients look at nothing else where all of a Fetch is refused
			fetch.ErrorCode = 0
		}
		return &protocol.FetchResponse{FetchResponse: fetch}
	}
	told := false
	protocol.EachErrorCode(resp, body.GetVersion(), func(int16) { told = true })
	if !told { // its rows are built otherwise than the request's
		return api.Refused(body.GetVersion(), kerr.TypedErrorForCode(code))
	}
	return resp
}

// refuseRows makes the rows of an answer, one for each of the request's, and says whether there are any.
func refuseRows(asked, answer reflect.Value, code int16) (rows bool) {
	if own := answer.FieldByName("ErrorCode"); own.IsValid() {
		own.SetInt(int64(code))
	}
	for i := range answer.NumField() {
		field, name := answer.Field(i), answer.Type().Field(i).Name
		if field.Kind() != reflect.Slice || field.Type().Elem().Kind() != reflect.Struct {
			continue
		}
		from := asked.FieldByName(name)
		if _, coded := field.Type().Elem().FieldByName("ErrorCode"); coded && (!from.IsValid() || from.Len() == 0) {
			from = firstArray(asked) // some have other names: CoordinatorKeys and Coordinators
		}
		if !from.IsValid() {
			continue
		}
		for i := range from.Len() {
			row := reflect.New(field.Type().Elem())
			row.Interface().(interface{ Default() }).Default()
			sameNames(from.Index(i), row.Elem())
			if from.Index(i).Kind() == reflect.Struct {
				refuseRows(from.Index(i), row.Elem(), code)
			} else if own := row.Elem().FieldByName("ErrorCode"); own.IsValid() {
				own.SetInt(int64(code))
			}
			field.Set(reflect.Append(field, row.Elem()))
			rows = true
		}
	}
	return rows
}

// firstArray is the first that is not empty, if there is one.
func firstArray(asked reflect.Value) reflect.Value {
	for i := range asked.NumField() {
		if f := asked.Field(i); f.Kind() == reflect.Slice && f.Type().Elem().Kind() != reflect.Uint8 && f.Len() > 0 {
			return f
		}
	}
	return reflect.Value{}
}

// sameNames copies what names a row: of a struct the fields that both have, else the value itself.
func sameNames(from, row reflect.Value) {
	for _, name := range []string{"Topic", "TopicID", "Partition", "Group", "Key", "TransactionalID", "ResourceType", "ResourceName", "MemberID", "InstanceID"} {
		to := row.FieldByName(name)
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
