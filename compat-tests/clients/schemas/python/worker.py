"""Runs the serializers of confluent-kafka-python. worker_test.go describes the protocol."""
import base64
import json
import sys

import google.protobuf.timestamp_pb2  # noqa: F401 (generated code registers the built-in files)
import google.type.date_pb2  # noqa: F401
from confluent_kafka import KafkaException, Producer
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
    record_subject_name_strategy,
    topic_record_subject_name_strategy,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

STRATEGIES = {"RECORD": record_subject_name_strategy, "TOPIC_RECORD": topic_record_subject_name_strategy}


def message_class(request):
    pool = descriptor_pool.Default()
    for file in descriptor_pb2.FileDescriptorSet.FromString(base64.b64decode(request["descriptors"])).file:
        try:
            pool.FindFileByName(file.name)
        except KeyError:
            pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(request["message"]))


def serialize(request, client, context):
    conf = {}
    if request["mode"] != "default":
        conf = {"auto.register.schemas": False, "use.latest.version": request["mode"] == "latest"}
    if request.get("idInHeader"):
        conf["schema.id.serializer"] = header_schema_id_serializer
    if request.get("strategy"):
        conf["subject.name.strategy"] = STRATEGIES[request["strategy"]]
    if request["type"] == "PROTOBUF":
        cls = message_class(request)
        return ProtobufSerializer(cls, client, conf)(json_format.ParseDict(request["value"], cls()), context)
    references = [SchemaReference(r["name"], r["subject"], r["version"]) for r in request.get("references") or []]
    schema = Schema(request["schema"], request["type"], references)
    if request["type"] == "AVRO":
        return AvroSerializer(client, schema, conf=conf)(request["value"], context)
    return JSONSerializer(schema, client, conf=conf)(request["value"], context)


def deserialize(request, client, context):
    data = base64.b64decode(request["data"])
    if request["type"] == "PROTOBUF":
        message = ProtobufDeserializer(message_class(request), schema_registry_client=client)(data, context)
        return json_format.MessageToDict(message, preserving_proto_field_name=True)
    if request["type"] == "AVRO":
        return AvroDeserializer(client)(data, context)
    return JSONDeserializer(None, schema_registry_client=client)(data, context)


def produce(request, data, headers):
    """Writes enough copies of a record for librdkafka to compress them, and a tombstone."""
    producer, errors = Producer(request["producer"]), []
    is_transactional = "transactional.id" in request["producer"]
    if is_transactional:
        producer.init_transactions()
        producer.begin_transaction()
    for value in [data] * 20 + [None]:
        producer.produce(request["topic"], value, headers=headers, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    for error in errors:
        if error is not None:
            raise KafkaException(error)
    if is_transactional:
        producer.commit_transaction()


for line in sys.stdin:
    request = json.loads(line)
    headers = {name: base64.b64decode(value) for name, value in request.get("headers", {}).items()}
    context = SerializationContext(request["topic"], MessageField.VALUE, headers)
    try:
        with SchemaRegistryClient({"url": request["url"]}) as client:
            if request.get("data"):
                response = {"value": deserialize(request, client, context)}
            else:
                response = {"data": base64.b64encode(serialize(request, client, context)).decode()}
                response["headers"] = {name: base64.b64encode(value).decode() for name, value in headers.items()}
                if request.get("producer"):
                    produce(request, base64.b64decode(response["data"]), headers)
                if request.get("readBack"):
                    response["value"] = deserialize(request | response, client, context)
    except Exception as e:
        response = {"error": repr(e) + ": " + str(e)}
    print(json.dumps(response, default=str), flush=True)
