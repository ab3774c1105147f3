package main

import (
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
)

type confluent struct{}

func (confluent) serialize(req request, value any) ([]byte, error) {
	clientConfig := schemaregistry.NewConfig(req.URL)
	clientConfig.BasicAuthCredentialsSource = "URL"
	client, err := schemaregistry.NewClient(clientConfig)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	config := *serde.NewSerializerConfig()
	if req.Mode != "default" {
		config.AutoRegisterSchemas, config.UseLatestVersion = false, req.Mode == "latest"
	}
	var serializer serde.Serializer
	switch req.Type {
	case "AVRO":
		serializer, err = avrov2.NewSerializer(client, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: config})
	case "JSON":
		serializer, err = jsonschema.NewSerializer(client, serde.ValueSerde,
			&jsonschema.SerializerConfig{SerializerConfig: config})
	default:
		own := protobuf.NewSerializerConfig()
		own.SerializerConfig = config
		serializer, err = protobuf.NewSerializer(client, serde.ValueSerde, own)
	}
	if err != nil {
		return nil, err
	}
	return serializer.Serialize(req.Topic, value)
}

func (confluent) deserialize(req request, value any) error {
	client, err := schemaregistry.NewClient(schemaregistry.NewConfig(req.URL))
	if err != nil {
		return err
	}
	defer client.Close()
	var deserializer serde.Deserializer
	switch req.Type {
	case "AVRO":
		deserializer, err = avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig())
	case "JSON":
		deserializer, err = jsonschema.NewDeserializer(client, serde.ValueSerde, jsonschema.NewDeserializerConfig())
	default:
		deserializer, err = protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig())
	}
	if err != nil {
		return err
	}
	return deserializer.DeserializeInto(req.Topic, req.Data, value)
}
