import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.RestService;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.*;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException;
import org.apache.flink.formats.avro.registry.confluent.ConfluentSchemaRegistryCoder;

/** Calls each operation of Confluent's Java client, except for tags, on an empty registry. */
record ApiCheck(CachedSchemaRegistryClient client, RestService rest) {
    static final String ID = "{'name':'id','type':'long'}";
    static final AvroSchema V1 = schema("Order", ID);
    static final AvroSchema V2 = schema("Order", ID + ",{'name':'note','type':['null','string'],'default':null}");
    static final AvroSchema INCOMPATIBLE = schema("Order", ID + ",{'name':'total','type':'int'}");

    void run() throws Exception {
        registerAndRead();
        checkCompatibility();
        useReferences();
        useMetadataAndRules();
        changeConfigs();
        changeModesAndImport();
        delete();
        useFlinkCoder();
    }

    void registerAndRead() throws Exception {
        expect(List.of(), client.getAllSubjects());
        expectError(40401, () -> client.getId("a", V1));
        expect(1, client.register("a", V1));
        expectError(40403, () -> client.getId("a", V2));
        expect(2, client.registerWithResponse("a", V2, true).getId());
        expect(2, client.register("b/c", V2));
        client.reset();
        expect(1, client.getId("a", V1));
        expect(2, client.getVersion("a", V2));
        client.reset();
        expect(V1.rawSchema(), client.getSchemaById(1).rawSchema());
        expect(V2.rawSchema(), client.getSchemaBySubjectAndId("b/c", 2).rawSchema());
        expectError(40403, () -> client.getSchemaById(99));
        expect(List.of("a", "b/c"), client.getAllSubjects());
        expect(List.of("b/c"), client.getAllSubjectsByPrefix("b"));
        expect(List.of("a", "b/c"), client.getAllSubjectsById(2));
        expect(List.of(new SubjectVersion("a", 2), new SubjectVersion("b/c", 1)), client.getAllVersionsById(2));
        expect(List.of(1, 2), client.getAllVersions("a"));
        expect(V1.canonicalString(), client.getByVersion("a", 1, false).getSchema());
        expect(1, client.getSchemaMetadata("a", 1).getId());
        expectError(40402, () -> client.getSchemaMetadata("a", 3));
        expect(2, client.getLatestSchemaMetadata("a").getVersion());
        expect(3, client.getSchemas(null, false, false).size());
        expect(V2.rawSchema(), client.getSchemas("a", false, true).get(0).rawSchema());
        expect(V1.canonicalString(), rest.getOnlySchemaById(1));
        expect(V1.canonicalString(), rest.getVersionSchemaOnly("a", 1));
        expect(V2.canonicalString(), rest.getLatestVersionSchemaOnly("a"));
        expect(Set.of("AVRO", "JSON", "PROTOBUF"), Set.copyOf(rest.getSchemaTypes()));
        expect(1, client.register(":.other:a", V2));
        expect(List.of(".", ".other"), rest.getAllContexts());
        expect(true, rest.getClusterId().getScope().containsKey("clusters"));
        expect("minikafka", rest.getSchemaRegistryServerVersion().getCommitId());
    }

    void checkCompatibility() throws Exception {
        expect(true, client.testCompatibility("a", V1));
        expect(true, client.testCompatibility("new", V1));
        expect(false, client.testCompatibility("a", INCOMPATIBLE));
        expect(List.of(), client.testCompatibilityVerbose("a", V1));
        expect(true, client.testCompatibilityVerbose("a", INCOMPATIBLE).get(0).contains("total"));
        expect(List.of(), rest.testCompatibility(V2.canonicalString(), "a", "1"));
        expectError(409, () -> client.register("a", INCOMPATIBLE));
        expectError(42201, () -> rest.registerSchema("\"none\"", "a"));
    }

    void useReferences() throws Exception {
        String text = recordText("Invoice", "{'name':'order','type':'Order'}");
        var schema = client.parseSchema("AVRO", text, List.of(new SchemaReference("Order", "a", 1))).orElseThrow();
        int id = client.register("invoices", schema);
        client.reset();
        expect(schema.rawSchema(), client.getSchemaById(id).rawSchema());
        expect(List.of(id), rest.getReferencedBy("a", 1));
        expectError(42206, () -> client.deleteSchemaVersion("a", "1"));
    }

    void useMetadataAndRules() throws Exception {
        var metadata = new Metadata(null, Map.of("major", "1"), null);
        var rules = new RuleSet(null, List.of(new Rule(
            "positive", null, RuleKind.CONDITION, RuleMode.WRITE, "CEL", null, null, "id > 0", null, null, false)));
        int id = client.register("ruled", V1.copy(metadata, rules));
        client.reset();
        expect(rules, client.getSchemaById(id).ruleSet());
        expect(id, client.getId("ruled", V1));
        // A serializer takes the rules that it must run from this response.
        expect(rules, client.registerWithResponse("ruled", V2, false).getRuleSet());
        expect(2, client.getLatestWithMetadata("ruled", Map.of("major", "1"), false).getVersion());
    }

    void changeConfigs() throws Exception {
        expect("BACKWARD", client.getCompatibility(null));
        expect("FULL", client.updateCompatibility(null, "FULL"));
        expectError(40408, () -> client.getCompatibility("a"));
        expect("FULL", rest.getConfig(RestService.DEFAULT_REQUEST_PROPERTIES, "a", true).getCompatibilityLevel());
        Config config = new Config("NONE");
        config.setNormalize(true);
        config.setCompatibilityGroup("major");
        expect(config, client.updateConfig("a", config));
        expect(config, client.getConfig("a"));
        client.deleteConfig("a");
        client.deleteConfig(null);
        expect("BACKWARD", client.getCompatibility(null));
        Config alias = new Config();
        alias.setAlias("a");
        client.updateConfig("alias", alias);
        expect(2, client.getLatestSchemaMetadata("alias").getId());
    }

    void changeModesAndImport() throws Exception {
        expect("READWRITE", client.getMode());
        expect("READONLY", client.setMode("READONLY"));
        expectError(42205, () -> client.register("new", V1));
        client.setMode("READWRITE");
        expectError(42205, () -> client.setMode("IMPORT", "a"));
        expect("IMPORT", client.setMode("IMPORT", "a", true));
        expect("IMPORT", client.getMode("a"));
        expect(100, client.register("a", INCOMPATIBLE, 7, 100));
        client.deleteMode("a");
        expectError(40409, () -> client.getMode("a"));
    }

    void delete() throws Exception {
        expect(7, client.deleteSchemaVersion("a", "7"));
        expect(List.of(1, 2, 7), client.getAllVersions("a", true));
        expect(List.of(7), rest.getDeletedOnlyVersions("a"));
        expect(100, client.getSchemaMetadata("a", 7, true).getId());
        expect(7, client.deleteSchemaVersion("a", "7", true));
        expectError(40405, () -> client.deleteSubject("b/c", true));
        expect(List.of(1), client.deleteSubject("b/c"));
        expect(List.of("b/c"), rest.getDeletedOnlySubjects("b"));
        expect(List.of(1), client.deleteSubject("b/c", true));
        expect(false, client.getAllSubjects(true).contains("b/c"));
    }

    void useFlinkCoder() throws Exception {
        var coder = new ConfluentSchemaRegistryCoder("flink", client);
        var header = new ByteArrayOutputStream();
        coder.writeSchema(V2.rawSchema(), header);
        client.reset();
        expect(V2.rawSchema(), coder.readSchema(new ByteArrayInputStream(header.toByteArray())));
    }

    static String recordText(String name, String fields) {
        return ("{'type':'record','name':'" + name + "','fields':[" + fields + "]}").replace('\'', '"');
    }

    static AvroSchema schema(String name, String fields) {
        return new AvroSchema(recordText(name, fields));
    }

    static void expect(Object want, Object got) {
        if (!Objects.equals(want, got)) {
            throw new AssertionError("expected " + want + ", but got " + got);
        }
    }

    interface Call {
        void run() throws Exception;
    }

    static void expectError(int code, Call call) throws Exception {
        try {
            call.run();
        } catch (RestClientException e) {
            expect(code, e.getErrorCode());
            return;
        }
        throw new AssertionError("expected the error " + code);
    }
}
