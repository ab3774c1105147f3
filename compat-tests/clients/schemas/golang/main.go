// Command worker runs the serializers of confluent-kafka-go or franz-go, as its argument selects.
// ../worker_test.go describes the protocol. It is a separate module because it needs cgo.
package main

import (
	"encoding/json"
	"os"

	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type request struct {
	URL, Topic, Type, Mode, Schema, Message string
	References                              []sr.SchemaReference
	Descriptors, Data                       []byte
	Value                                   json.RawMessage
}

type response struct {
	Data  []byte          `json:"data,omitempty"`
	Value json.RawMessage `json:"value,omitempty"`
	Error string          `json:"error,omitempty"`
}

// Order is the value of Avro and JSON records. Confluent's serializers derive schemas from it.
type Order struct {
	ID       int32    `avro:"id"       json:"id"`
	Item     string   `avro:"item"     json:"item"`
	Customer Customer `avro:"customer" json:"customer"`
	Tags     []string `avro:"tags"     json:"tags"`
}

// Customer is the part of an Order that a reference can define.
type Customer struct {
	Name string `avro:"name" json:"name"`
}

type library interface {
	serialize(req request, value any) ([]byte, error)
	deserialize(req request, value any) error
}

func main() {
	lib := map[string]library{"confluent": confluent{}, "franz": franz{}}[os.Args[1]]
	for decoder := json.NewDecoder(os.Stdin); ; {
		var req request
		if decoder.Decode(&req) != nil {
			return
		}
		resp, err := handle(lib, req)
		if err != nil {
			resp = response{Error: err.Error()}
		}
		if json.NewEncoder(os.Stdout).Encode(resp) != nil {
			return
		}
	}
}

func handle(lib library, req request) (resp response, err error) {
	var value any = &Order{}
	marshal, unmarshal := json.Marshal, json.Unmarshal
	if req.Type == "PROTOBUF" {
		if value, err = newMessage(req); err != nil {
			return resp, err
		}
		marshal = func(v any) ([]byte, error) {
			return protojson.MarshalOptions{UseProtoNames: true}.Marshal(v.(proto.Message))
		}
		unmarshal = func(data []byte, v any) error { return protojson.Unmarshal(data, v.(proto.Message)) }
	}
	if req.Data == nil {
		if err = unmarshal(req.Value, value); err == nil {
			resp.Data, err = lib.serialize(req, value)
		}
	} else if err = lib.deserialize(req, value); err == nil {
		resp.Value, err = marshal(value)
	}
	return resp, err
}

func newMessage(req request) (proto.Message, error) {
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(req.Descriptors, &set); err != nil {
		return nil, err
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return nil, err
	}
	descriptor, err := files.FindDescriptorByName(protoreflect.FullName(req.Message))
	if err != nil {
		return nil, err
	}
	return dynamicpb.NewMessage(descriptor.(protoreflect.MessageDescriptor)), nil
}
