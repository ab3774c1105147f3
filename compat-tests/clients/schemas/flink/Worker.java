import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.RestService;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.SchemaReference;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.JsonNode;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumReader;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumWriter;
import org.apache.flink.avro.shaded.org.apache.avro.io.DecoderFactory;
import org.apache.flink.avro.shaded.org.apache.avro.io.EncoderFactory;

/**
 * Runs Confluent's Java client. worker_test.go describes the protocol; the mode "api" runs ApiCheck instead.
 * The jar lacks Confluent's serializers, so this class sends their requests. Only Avro records get a payload.
 */
public class Worker {
    public static void main(String[] args) throws Exception {
        ObjectMapper json = new ObjectMapper();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            var response = json.createObjectNode();
            try {
                JsonNode request = json.readTree(line);
                RestService rest = new RestService(request.get("url").asText());
                var client = new CachedSchemaRegistryClient(rest, 100, Map.of("basic.auth.credentials.source", "URL"));
                if (request.get("mode").asText().equals("api")) {
                    new ApiCheck(client, rest).run();
                } else {
                    response.put("data", serialize(request, client, rest));
                }
            } catch (Exception | AssertionError e) {
                StringWriter trace = new StringWriter();
                e.printStackTrace(new PrintWriter(trace));
                response.put("error", trace.toString());
            }
            System.out.println(json.writeValueAsString(response));
        }
    }

    static byte[] serialize(JsonNode request, CachedSchemaRegistryClient client, RestService rest) throws Exception {
        String subject = request.get("topic").asText() + "-value";
        String type = request.get("type").asText();
        String text = request.get("schema").asText();
        String mode = request.get("mode").asText();
        List<SchemaReference> references = new ArrayList<>();
        for (JsonNode r : request.path("references")) {
            references.add(
                new SchemaReference(r.get("name").asText(), r.get("subject").asText(), r.get("version").asInt()));
        }
        if (type.equals("AVRO")) {
            // The schema of a generated class defines all of its types, and has no references.
            String inlined = client.parseSchema(type, text, references).orElseThrow().rawSchema().toString();
            AvroSchema schema = new AvroSchema(inlined);
            int id = switch (mode) {
                case "default" -> client.register(subject, schema);
                case "lookup" -> client.getId(subject, schema);
                default -> client.getLatestSchemaMetadata(subject).getId();
            };
            client.reset(); // The ID must stand for the schema in the registry, not only in the cache.
            return encode(id, (Schema) client.getSchemaById(id).rawSchema(), request.get("value").toString());
        }
        if (type.equals("PROTOBUF")) {
            for (SchemaReference r : references) {
                String imported = rest.getVersion(r.getSubject(), r.getVersion()).getSchema();
                resolve(rest, mode, r.getName(), type, imported, List.of());
                r.setVersion(rest.lookUpSubjectVersion(imported, type, List.of(), r.getName(), true).getVersion());
            }
        }
        return header(resolve(rest, mode, subject, type, text, references));
    }

    static int resolve(RestService rest, String mode, String subject, String type, String text,
            List<SchemaReference> references) throws Exception {
        return switch (mode) {
            case "default" -> rest.registerSchema(text, type, references, subject).getId();
            case "lookup" -> rest.lookUpSubjectVersion(text, type, references, subject, false).getId();
            default -> rest.getLatestVersion(subject).getId();
        };
    }

    static byte[] header(int id) {
        return ByteBuffer.allocate(5).put((byte) 0).putInt(id).array();
    }

    static byte[] encode(int id, Schema schema, String value) throws Exception {
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        out.write(header(id));
        Object datum = new GenericDatumReader<>(schema).read(null, DecoderFactory.get().jsonDecoder(schema, value));
        new GenericDatumWriter<>(schema).write(datum, EncoderFactory.get().directBinaryEncoder(out, null));
        return out.toByteArray();
    }
}
