import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HashSet;
import java.util.Set;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.Encoder;
import org.apache.avro.io.EncoderFactory;
import org.apache.avro.util.RandomData;
import org.apache.avro.util.internal.Accessor;

/** Reads one {"reader", "writer", "sample"} per line, and prints Apache Avro's view of it. */
public class AvroOracle {
    public static void main(String[] args) throws Exception {
        ObjectMapper json = new ObjectMapper();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            JsonNode request = json.readTree(line);
            ObjectNode response = json.createObjectNode();
            Schema reader = parse(request, "reader", response);
            Schema writer = parse(request, "writer", response);
            if (reader != null && writer != null) {
                removeInvalidDefaults(reader, new HashSet<>());
                response.put("compatible", compatible(reader, writer));
            }
            if (writer != null && request.path("sample").asBoolean()) {
                sample(writer, response);
            }
            System.out.println(json.writeValueAsString(response));
        }
    }

    /** Defaults are not validated, as in Confluent's registry up to 8.1. */
    static Schema parse(JsonNode request, String role, ObjectNode response) {
        try {
            Schema schema = new Schema.Parser().setValidateDefaults(false).parse(request.get(role).asText());
            response.put(role, schema.toString());
            return schema;
        } catch (RuntimeException e) {
            response.put(role + "Error", e.toString());
            return null;
        }
    }

    /** SchemaCompatibility counts any default, but a reader fails on one that Java considers invalid. */
    static void removeInvalidDefaults(Schema schema, Set<String> visited) throws Exception {
        switch (schema.getType()) {
            case ARRAY -> removeInvalidDefaults(schema.getElementType(), visited);
            case MAP -> removeInvalidDefaults(schema.getValueType(), visited);
            case UNION -> {
                for (Schema branch : schema.getTypes()) {
                    removeInvalidDefaults(branch, visited);
                }
            }
            case RECORD -> {
                if (!visited.add(schema.getFullName())) {
                    return;
                }
                for (Schema.Field field : schema.getFields()) {
                    if (field.hasDefaultValue() && !field.schema().isValidDefault(Accessor.defaultValue(field))) {
                        var member = Schema.Field.class.getDeclaredField("defaultValue");
                        member.setAccessible(true);
                        member.set(field, null);
                    }
                    removeInvalidDefaults(field.schema(), visited);
                }
            }
            default -> { }
        }
    }

    /** Returns null if a field's aliases are ambiguous, even in a union branch that is not selected. */
    static Boolean compatible(Schema reader, Schema writer) {
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType()
                == SchemaCompatibility.SchemaCompatibilityType.COMPATIBLE;
        } catch (AvroRuntimeException e) {
            if (!e.getMessage().contains("matches multiple fields")) {
                throw e;
            }
            return null;
        }
    }

    /** Adds a random value in the binary and JSON encodings. */
    static void sample(Schema schema, ObjectNode response) throws Exception {
        Object value = new RandomData(schema, 1, schema.toString().hashCode()).iterator().next();
        ByteArrayOutputStream binary = new ByteArrayOutputStream();
        ByteArrayOutputStream text = new ByteArrayOutputStream();
        for (Encoder encoder : new Encoder[] {
            EncoderFactory.get().blockingBinaryEncoder(binary, null), EncoderFactory.get().jsonEncoder(schema, text),
        }) {
            new GenericDatumWriter<>(schema).write(value, encoder);
            encoder.flush();
        }
        response.put("binary", binary.toByteArray());
        response.put("json", text.toString(StandardCharsets.UTF_8));
    }
}
