// Runs the serializers of @confluentinc/schemaregistry. worker_test.go describes the protocol.
const readline = require('node:readline');
const protobuf = require('@bufbuild/protobuf');
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt');
const sr = require('@confluentinc/schemaregistry');

const serializers = { AVRO: sr.AvroSerializer, JSON: sr.JsonSerializer, PROTOBUF: sr.ProtobufSerializer };
const deserializers = { AVRO: sr.AvroDeserializer, JSON: sr.JsonDeserializer, PROTOBUF: sr.ProtobufDeserializer };

function messageType(request) {
  const files = protobuf.fromBinary(FileDescriptorSetSchema, Buffer.from(request.descriptors, 'base64'));
  return protobuf.createFileRegistry(files).getMessage(request.message);
}

async function serialize(request, client) {
  // This library does not register schemas unless it is told to.
  const config = { autoRegisterSchemas: request.mode === 'default', useLatestVersion: request.mode === 'latest' };
  const serializer = new serializers[request.type](client, sr.SerdeType.VALUE, config);
  let value = request.value;
  if (request.type === 'PROTOBUF') {
    const type = messageType(request);
    serializer.registry.add(type);
    value = protobuf.fromJson(type, value);
  }
  return { data: (await serializer.serialize(request.topic, value)).toString('base64') };
}

async function deserialize(request, client) {
  const deserializer = new deserializers[request.type](client, sr.SerdeType.VALUE, {});
  const value = await deserializer.deserialize(request.topic, Buffer.from(request.data, 'base64'));
  if (request.type === 'PROTOBUF') {
    // The type comes from the registry's descriptor, not from the request.
    const type = deserializer.fileRegistry.getMessage(value.$typeName);
    return { value: protobuf.toJson(type, value, { useProtoFieldName: true }) };
  }
  return { value };
}

(async () => {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const request = JSON.parse(line);
    const client = new sr.SchemaRegistryClient({ baseURLs: [request.url] });
    const response = await (request.data ? deserialize : serialize)(request, client)
      .catch((e) => ({ error: String(e.stack ?? e) }));
    console.log(JSON.stringify(response));
  }
})();
