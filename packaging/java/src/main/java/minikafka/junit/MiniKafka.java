package minikafka.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Function;
import java.util.stream.Collectors;

/**
 * A Kafka-compatible broker or cluster on free loopback ports, with its data in a temporary directory. It runs in a
 * child process, which also stops when this JVM dies. For JUnit, see {@link MiniKafkaExtension}, and for Spring,
 * {@code minikafka.spring.EmbeddedMiniKafka}.
 *
 * <pre>
 * try (MiniKafka kafka = MiniKafka.builder().topic("orders", 3).start()) {
 *     startBillingService(kafka.clientProperties());
 *     kafka.seed("orders", "a pen");
 *     assertEquals("bill for a pen", kafka.awaitRecords("bills", 1).get(0).value());
 * }
 * </pre>
 *
 * A failed start or operation throws an {@link IllegalStateException} with the broker's message. An operation times
 * out after 30 seconds by default, and the message then has the state and the findings. An event, such as
 * {@link #evict}, returns once the broker's state has changed, and does not wait for the clients. All methods are safe
 * for concurrent use.
 */
public class MiniKafka implements AutoCloseable {
    /** The control port of {@code minikafka dev}. */
    public static final String DEFAULT_URL = "http://127.0.0.1:8079";

    /** A socket waits this much longer than an operation's timeout, and than the default one. It only detects hangs. */
    private static final Duration SOCKET_TIMEOUT = Duration.ofSeconds(90);
    /** A broker that hangs must not delay the report of a failed test for long. */
    private static final Duration REPORT_TIMEOUT = Duration.ofSeconds(5);

    /** The reset locks of attached brokers by URL, because several objects can attach to one. */
    private static final Map<String, ReentrantLock> ATTACHED_RESET_LOCKS = new ConcurrentHashMap<>();

    private final Builder settings;
    /** A test holds this lock from its first reset to its end. */
    private final ReentrantLock resetLock = new ReentrantLock(true);
    /** The lock that a reset acquires. It is null unless the thread is running a test. */
    private final ThreadLocal<ReentrantLock> resetLockOfTest = new ThreadLocal<>();
    /** The broker keeps this object's fault rules under owners with this prefix. */
    private final String faultOwner = UUID.randomUUID() + "/";
    /** The owner of the rules that a thread adds outside a test, as in the setup of a class. */
    private final ThreadLocal<String> setupOwner = ThreadLocal.withInitial(() -> faultOwner + UUID.randomUUID());
    /** The owner of the rules of each thread's running test. */
    private final Map<Thread, String> testOwners = new ConcurrentHashMap<>();
    private volatile boolean hasAddedFaults;
    /** The latest process, which keeps its log after it has stopped. It is null for an attached broker. */
    private volatile BrokerProcess process;
    /** The message of the last operation that has timed out, or null. */
    private volatile String lastTimeout;
    /** The ready line or the response of /info. It is null unless the broker is running. */
    private Map<?, ?> info;
    /** Whether a test has begun since the broker has started. */
    private boolean isUsed;

    MiniKafka(Builder builder) { settings = builder.validatedCopy(); }

    public static Builder builder() { return new Builder(); }

    /** Uses a running broker, without permission to reset it. See {@link Builder#attach(String)}. */
    public static MiniKafka attach(String url) { return builder().attach(url).start(); }

    /** Collects the settings of a broker. */
    public static final class Builder {
        private final List<String> flags = new ArrayList<>();
        private final Map<String, String> passwords = new LinkedHashMap<>();
        private Duration startTimeout = Duration.ofMinutes(1);
        private String attachUrl;
        private String bootstrapServers;
        private boolean allowsReset;

        private Builder() {}

        /** Creates a topic with the default number of partitions. */
        public Builder topic(String name) { return args("--topic=" + name); }
        public Builder topic(String name, int partitions) { return topic(name + ":" + partitions); }
        /** Sets a broker config, such as "auto.create.topics.enable". */
        public Builder config(String name, Object value) { return args("--override=" + name + "=" + value); }
        /** Sets the number of nodes. With three, topics have three replicas. */
        public Builder nodes(int count) { return args("--nodes=" + count); }
        public Builder schemaRegistry() { return args("--schema-registry"); }
        /** Requires TLS, with generated certificates that {@link MiniKafka#clientProperties} trusts. */
        public Builder tls() { return args("--tls"); }

        /**
         * Adds a user and requires SASL. {@link MiniKafka#clientProperties} logs in as the first user. With
         * {@link #attach}, the user must exist.
         */
        public Builder user(String name, String password) {
            passwords.put(name, password);
            return this;
        }

        /** Adds flags of {@code minikafka dev}, such as "--log-level", "debug". */
        public Builder args(String... flags) {
            this.flags.addAll(List.of(flags));
            return this;
        }

        /** Sets the time after which a start fails, one minute by default. */
        public Builder startTimeout(Duration timeout) {
            startTimeout = timeout;
            return this;
        }

        /** Attaches to {@link #DEFAULT_URL}. */
        public Builder attach() { return attach(DEFAULT_URL); }

        /**
         * Uses a running broker instead of starting one. The URL is the control port of {@code minikafka dev}, or the
         * HTTP port of a node with minikafka.http.test.api.enable=true. {@link MiniKafka#close} leaves that broker
         * running, and removes the fault rules that were added through this attachment.
         */
        public Builder attach(String url) {
            if (!url.startsWith("http://") && !url.startsWith("https://")) {
                throw new IllegalArgumentException("invalid URL " + url + ": expected one such as " + DEFAULT_URL);
            }
            attachUrl = url.endsWith("/") ? url.substring(0, url.length() - 1) : url;
            return this;
        }

        /** Lets {@link MiniKafka#reset} delete the data of an attached broker. */
        public Builder allowReset() {
            allowsReset = true;
            return this;
        }

        /** Replaces the addresses that an attached broker reports, as needed for a container's mapped port. */
        public Builder bootstrapServers(String servers) {
            bootstrapServers = servers;
            return this;
        }

        /** Starts a broker, and returns once all nodes and topics are ready. The caller must close it. */
        public MiniKafka start() { return new MiniKafka(this).start(); }
        /** Returns an extension for a field with {@code @RegisterExtension}. */
        public MiniKafkaExtension extension() { return new MiniKafkaExtension(this, false); }
        /** Is like {@link #extension}, but the broker runs until the JVM exits, so that test classes can share it. */
        public MiniKafkaExtension sharedExtension() { return new MiniKafkaExtension(this, true); }

        private Builder validatedCopy() {
            if (attachUrl != null && !flags.isEmpty()) {
                String name = flags.get(0).split("=", 2)[0]; // The value may be a password.
                throw new IllegalArgumentException("attach cannot configure the running broker with " + name);
            }
            if (attachUrl == null && bootstrapServers != null) {
                throw new IllegalArgumentException("bootstrapServers applies only with attach");
            }
            Builder copy = new Builder();
            copy.flags.addAll(flags);
            copy.passwords.putAll(passwords);
            copy.startTimeout = startTimeout;
            copy.attachUrl = attachUrl;
            copy.bootstrapServers = bootstrapServers;
            copy.allowsReset = allowsReset;
            return copy;
        }
    }

    /** The outcome of the transaction in which {@link #seed(String, Transaction, KafkaRecord...)} writes. */
    public enum Transaction { COMMIT, ABORT }

    // Addresses and diagnostics.

    /** Returns the comma-separated host:port of every node, for a client's bootstrap.servers. */
    public String bootstrapServers() {
        boolean isOverridden = settings.bootstrapServers != null;
        return isOverridden ? settings.bootstrapServers : address("bootstrapServers", "set bootstrapServers");
    }

    /** Returns the URL of the first node's schema registry. Requires {@link Builder#schemaRegistry}. */
    public String schemaRegistryUrl() { return address("schemaRegistryUrl", "call schemaRegistry() on the builder"); }
    /** Returns the URL of the first node's web console, which also serves /metrics. */
    public String consoleUrl() { return address("consoleUrl", "remove --http none"); }

    /** Returns the URL of the test API, to which another process can attach. */
    public String controlUrl() {
        return isAttached() ? settings.attachUrl : address("controlUrl", "remove --http none");
    }

    /** Returns the listeners of all nodes. */
    public List<Listener> listeners() { return convert(info().get("listeners"), Listener::new); }

    /**
     * Returns a new, modifiable map with the settings that a Java client needs to connect: bootstrap.servers, and those
     * for TLS and SASL if the broker requires them. The values are strings.
     */
    public Map<String, Object> clientProperties() {
        Map<String, Object> properties = Json.object("bootstrap.servers", bootstrapServers());
        Map<?, ?> security = (Map<?, ?>) info().get("security");
        if (security == null) {
            return properties;
        }
        properties.put("security.protocol", security.get("protocol"));
        if (security.get("caPem") != null) {
            properties.put("ssl.truststore.type", "PEM");
            properties.put("ssl.truststore.certificates", security.get("caPem"));
        }
        String mechanism = (String) security.get("saslMechanism");
        if (mechanism != null) {
            properties.put("sasl.mechanism", mechanism);
            properties.put("sasl.jaas.config", jaasConfig(mechanism, security));
        }
        return properties;
    }

    /** Returns the last 1,000 lines of the broker's log. They remain available after {@link #close}. */
    public String log() { return lastLogLines(BrokerProcess.MAX_LOG_LINES); }

    /**
     * Returns the probable mistakes of the clients, and their latest actions, as text. It starts at the last
     * {@link #reset}.
     */
    public String findings() { return findings(Instant.EPOCH); }

    /** Is like {@link #findings()}, but starts no earlier than since, which {@link #advanceClock} does not affect. */
    public String findings(Instant since) {
        return request("GET", "/findings?format=text&since=" + since, null, REPORT_TIMEOUT).stripTrailing();
    }

    /** Ends the current thread's test, and releases the lock that a {@link #reset} has acquired. */
    public void endTest() {
        ReentrantLock lock = resetLockOfTest.get();
        resetLockOfTest.remove();
        testOwners.remove(Thread.currentThread());
        if (lock != null && lock.isHeldByCurrentThread()) {
            lock.unlock();
        }
    }

    /**
     * Starts a test of the current thread, and its report. Only the integration with a test framework needs to call it,
     * and {@link #endTest}.
     */
    public synchronized TestReport beginTest() {
        resetLockOfTest.set(
            isAttached() ? ATTACHED_RESET_LOCKS.computeIfAbsent(settings.attachUrl, url -> resetLock) : resetLock);
        String owner = faultOwner + UUID.randomUUID();
        testOwners.put(Thread.currentThread(), owner);
        // The first test's findings include the setup of its class, such as the start of a Spring application.
        // Those of an attached broker would also include the clients of earlier runs.
        Instant since = isUsed || isAttached() ? Instant.now() : Instant.EPOCH;
        isUsed = true;
        return new TestReport(this, since, owner);
    }

    /**
     * Ends a test class of the current thread. Only the integration with a test framework needs to call it, and only
     * if {@link #close} cannot fail the run.
     *
     * @throws AssertionError if a fault rule from the setup of the class has never fired
     */
    public void endTestClass() { checkFaults(setupOwner.get(), false); }

    // Topics and records.

    public void createTopic(String topic) { createTopic(topic, 1); }
    public void createTopic(String topic, int partitions) { createTopic(topic, partitions, Map.of()); }

    /** Creates a topic. It also succeeds if the topic exists with these partitions and configs. */
    public void createTopic(String topic, int partitions, Map<String, ?> config) {
        Map<String, Object> strings = new LinkedHashMap<>();
        config.forEach((name, value) -> strings.put(name, value.toString()));
        post("/create-topic", "topic", topic, "partitions", partitions, "config", strings);
    }

    /** Writes a record without a key for each value, to one partition. */
    public List<KafkaRecord> seed(String topic, String... values) {
        return seed(topic, Arrays.stream(values).map(KafkaRecord::of).collect(Collectors.toList()));
    }

    public List<KafkaRecord> seed(String topic, KafkaRecord... records) { return seed(topic, List.of(records)); }
    /** Writes records, and returns them with their partitions and offsets. It creates a missing topic. */
    public List<KafkaRecord> seed(String topic, List<KafkaRecord> records) { return seed(topic, null, records); }

    public List<KafkaRecord> seed(String topic, Transaction transaction, KafkaRecord... records) {
        return seed(topic, transaction, List.of(records));
    }

    /** Writes records in a transaction, whose marker leaves a gap in the offsets. It uses none for null. */
    public List<KafkaRecord> seed(String topic, Transaction transaction, List<KafkaRecord> records) {
        String outcome = transaction == null ? null : transaction.name().toLowerCase(Locale.ROOT);
        List<?> requests = records.stream().map(KafkaRecord::toRequest).collect(Collectors.toList());
        return recordsOf(post("/seed", "topic", topic, "records", requests, "transaction", outcome));
    }

    /** Returns all committed records, by partition and then offset. It fails if the topic does not exist. */
    public List<KafkaRecord> records(String topic) { return recordsOf(post("/records", "topic", topic)); }
    public List<KafkaRecord> awaitRecords(String topic, int count) { return awaitRecords(topic, count, null); }

    /** Is like {@link #records}, but waits until the topic exists and has at least count committed records. */
    public List<KafkaRecord> awaitRecords(String topic, int count, Duration timeout) {
        return recordsOf(await("/await-records", timeout, "topic", topic, "count", count));
    }

    /** Compacts all records of a topic, including those of the active segment. */
    public void compact(String topic) { post("/compact", "topic", topic); }

    // Groups.

    public void awaitAssigned(String group) { awaitAssigned(group, null, null); }
    public void awaitAssigned(String group, String topic) { awaitAssigned(group, topic, null); }
    public void awaitAssigned(String group, Duration timeout) { awaitAssigned(group, null, timeout); }

    /**
     * Waits until the group is stable, and each partition has a consumer that knows its starting position, so that a
     * later record reaches it. A null topic selects all topics that the group subscribes to.
     */
    public void awaitAssigned(String group, String topic, Duration timeout) {
        await("/await-assigned", timeout, "group", group, "topic", topic);
    }

    public void awaitCaughtUp(String group) { awaitCaughtUp(group, null, null); }
    public void awaitCaughtUp(String group, String topic) { awaitCaughtUp(group, topic, null); }
    public void awaitCaughtUp(String group, Duration timeout) { awaitCaughtUp(group, null, timeout); }

    /**
     * Waits until the group has committed past the last record, and no rebalance is in progress. A null topic selects
     * all topics that the group subscribes to or has offsets for.
     */
    public void awaitCaughtUp(String group, String topic, Duration timeout) {
        await("/await-caught-up", timeout, "group", group, "topic", topic);
    }

    /**
     * Fails the group's next commit of a record, plain or transactional, by evicting its sender. No event waits for the
     * clients. A group's waits fail unless its events have had their effects.
     */
    public Fault.Handle failCommit(String group) { return addEvent("/fail-commit", "group", group); }
    /** Makes the members revoke their partitions and get them again, under any assignor. */
    public Fault.Handle rebalance(String group) { return addEvent("/rebalance", "group", group); }
    /** Removes all members as if their sessions had expired, and returns their member IDs. */
    public List<String> evict(String group) { return evict(group, null); }

    /** Is like {@link #evict(String)}, for the members with a member ID, instance ID or client ID. */
    public List<String> evict(String group, String member) {
        List<?> members = (List<?>) post("/evict", "group", group, "member", member).get("members");
        return members.stream().map(String.class::cast).collect(Collectors.toList());
    }

    /** Evicts the members and rewinds the group to the topic's start, unless a transaction has committed it. */
    public Fault.Handle replay(String group, String topic) {
        return addEvent("/replay", "group", group, "topic", topic);
    }

    /** Is like {@link #replay(String, String)}, for only the last committed records of each partition. */
    public Fault.Handle replay(String group, String topic, int last) {
        return addEvent("/replay", "group", group, "topic", topic, "last", last);
    }

    // Faults. A rule without a probability that never fires fails its test, or else close, unless it was removed.

    /** Stores the next write to the topic, but closes the connection instead of responding. */
    public Fault.Handle loseAck(String topic) { return loseAck(topic, null, 1); }
    public Fault.Handle loseAck(String topic, int partition) { return loseAck(topic, partition, 1); }

    /** Is like {@link #loseAck(String)}, for a number of writes. A null partition matches all partitions. */
    public Fault.Handle loseAck(String topic, Integer partition, int times) {
        return addEvent("/lose-ack", "topic", topic, "partition", partition, "times", times);
    }

    /** Rejects the next batch for the topic with an error that a producer does not retry. */
    public Fault.Handle reject(String topic) { return reject(topic, null, 1); }
    public Fault.Handle reject(String topic, int partition) { return reject(topic, partition, 1); }

    /** Is like {@link #reject(String)}, for a number of writes. A null partition matches all partitions. */
    public Fault.Handle reject(String topic, Integer partition, int times) {
        return addEvent("/reject", "topic", topic, "partition", partition, "times", times);
    }

    public Fault.Handle addFault(Fault fault) {
        return addRule("/faults", fault.toString());
    }

    /** Removes all fault rules, including those of other users of the broker. */
    public void clearFaults() { request("DELETE", "/faults", null, SOCKET_TIMEOUT); }

    // Nodes and state.

    /** Moves the leadership of each partition to another in-sync replica. It needs several nodes. */
    public List<LeaderChange> moveLeader(String topic) { return leadersOf(post("/move-leader", "topic", topic)); }

    public List<LeaderChange> moveLeader(String topic, int partition) {
        return leadersOf(post("/move-leader", "topic", topic, "partition", partition));
    }

    /** Ends a node without a controlled shutdown, as in a crash. Node IDs start at 1. */
    public void killNode(int id) { post("/nodes/" + id + "/kill"); }
    /** Shuts a node down. Node IDs start at 1. */
    public void stopNode(int id) { post("/nodes/" + id + "/stop"); }
    /** Restarts a stopped or killed node. Without a majority of the controllers, it returns after 10 s. */
    public void startNode(int id) { post("/nodes/" + id + "/start"); }
    /** Advances the clock of retention, group sessions and transaction timeouts on all nodes. */
    public void advanceClock(Duration time) { post("/clock", "advanceMs", time.toMillis()); }

    /**
     * Empties all topics, removes all fault rules and starts all nodes. Running clients continue: topics, groups with
     * members, producer IDs and schema IDs remain, and offsets do not restart at 0.
     *
     * <p>A reset waits until each parallel test in this JVM that has reset this broker has ended.
     */
    public void reset() {
        if (isAttached() && !settings.allowsReset) {
            throw new IllegalStateException("reset would delete the data of the broker at " + settings.attachUrl
                + "; set allowReset to permit that");
        }
        ReentrantLock lock = resetLockOfTest.get();
        if (lock != null && !lock.isHeldByCurrentThread()) {
            lock.lock();
        }
        post("/reset");
    }

    /**
     * Stops the broker if it is running, and waits until its temporary directory is removed. An attached broker
     * continues, without the fault rules that this object has added.
     *
     * @throws AssertionError if a rule has never fired, and no test has failed for it
     */
    @Override
    public synchronized void close() {
        if (info == null) {
            return;
        }
        try {
            releaseFaults();
        } finally {
            info = null;
            isUsed = false;
            if (process != null) {
                process.stop();
            }
        }
    }

    synchronized MiniKafka start() {
        if (info != null) {
            return this;
        }
        if (isAttached()) {
            info = (Map<?, ?>) Json.parse(request("GET", "/info", null, settings.startTimeout));
            return this;
        }
        List<String> flags = new ArrayList<>(settings.flags);
        for (Map.Entry<String, String> user : settings.passwords.entrySet()) {
            flags.add("--user=" + user.getKey() + ":" + user.getValue());
        }
        process = new BrokerProcess(flags);
        info = (Map<?, ?>) Json.parse(process.awaitReadyLine(settings.startTimeout));
        return this;
    }

    synchronized boolean isRunning() { return info != null; }

    synchronized Map<?, ?> info() {
        if (info == null) {
            throw new IllegalStateException("Mini Kafka is not running");
        }
        return info;
    }

    String lastLogLines(int count) {
        if (isAttached()) {
            return "The log is not available: see the output of the broker at " + settings.attachUrl;
        }
        return process == null ? "" : process.lastLogLines(count);
    }

    /** Returns the fault rules of the broker. */
    List<Map<?, ?>> listFaults() { return Json.objects(Json.parse(request("GET", "/faults", null, SOCKET_TIMEOUT))); }

    void removeFault(int id) { request("DELETE", "/faults/" + id, null, SOCKET_TIMEOUT); }

    /** Throws an AssertionError if a rule of the owner has never fired. The broker reports each rule once. */
    void checkFaults(String owner, boolean removes) {
        if (!hasAddedFaults || !isRunning()) {
            return;
        }
        String failure = (String) post("/check-faults", "owner", owner, "remove", removes).get("failure");
        if (!failure.isEmpty()) {
            throw new AssertionError(failure);
        }
    }

    /** Checks and removes all rules of this object. */
    void releaseFaults() { checkFaults(faultOwner, true); }

    /** Is like {@link #post}, with the operation's timeout. The broker applies its default for null. */
    Map<?, ?> await(String path, Duration timeout, Object... fields) {
        Map<String, Object> body = Json.object(fields);
        Duration socketTimeout = SOCKET_TIMEOUT;
        if (timeout != null) {
            body.put("timeoutMs", timeout.toMillis());
            socketTimeout = socketTimeout.plus(timeout.abs());
        }
        String response = request("POST", path, Json.format(body), socketTimeout);
        return response.isEmpty() ? Map.of() : (Map<?, ?>) Json.parse(response);
    }

    /** Runs an operation of the test API. The names and values of the request's fields alternate. */
    private Map<?, ?> post(String path, Object... fields) { return await(path, null, fields); }

    private boolean isAttached() { return settings.attachUrl != null; }

    private String address(String name, String fix) {
        String value = (String) info().get(name);
        if (value == null) {
            throw new IllegalStateException("Mini Kafka has no " + name + "; " + fix);
        }
        return value;
    }

    private String jaasConfig(String mechanism, Map<?, ?> security) {
        Object name = security.get("username");
        Object password = security.get("password");
        if (password == null) { // An attached broker does not report passwords.
            if (settings.passwords.isEmpty()) {
                throw new IllegalStateException("the broker requires a login; set a user and its password");
            }
            name = settings.passwords.keySet().iterator().next();
            password = settings.passwords.get(name);
        }
        String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        // JAAS escapes quotes and backslashes as JSON does.
        return "org.apache.kafka.common.security." + module + " required username=" + Json.format(name)
            + " password=" + Json.format(password) + ";";
    }

    private Fault.Handle addEvent(String path, Object... fields) {
        return addRule(path, Json.format(Json.object(fields)));
    }

    private Fault.Handle addRule(String path, String json) {
        String response = request("POST", path + "?owner=" + currentOwner(), json, SOCKET_TIMEOUT);
        hasAddedFaults = true;
        return new Fault.Handle(this, Json.intField((Map<?, ?>) Json.parse(response), "id"));
    }

    /** Returns the owner of a new rule. Another thread, as of a timeout, acts for the test if only one is running. */
    private String currentOwner() {
        List<String> running = List.copyOf(testOwners.values());
        return testOwners.getOrDefault(Thread.currentThread(), running.size() == 1 ? running.get(0) : setupOwner.get());
    }

    private static List<KafkaRecord> recordsOf(Map<?, ?> response) {
        return convert(response.get("records"), KafkaRecord::new);
    }

    private static List<LeaderChange> leadersOf(Map<?, ?> response) {
        return convert(response.get("leaders"), LeaderChange::new);
    }

    private static <T> List<T> convert(Object array, Function<Map<?, ?>, T> constructor) {
        return Json.objects(array).stream().map(constructor).collect(Collectors.toUnmodifiableList());
    }

    /** Reports whether a failure has the message of a timeout, which ends with the findings. */
    boolean hasFindings(Throwable failure) {
        return lastTimeout != null && String.valueOf(failure.getMessage()).contains(lastTimeout);
    }

    /** Sends a request to the test API and returns the response body. json is null if there is no body. */
    private String request(String method, String path, String json, Duration timeout) {
        String url = controlUrl() + path;
        try {
            // Unlike HttpClient, this class starts no threads and does not initialize TLS.
            HttpURLConnection connection = (HttpURLConnection) URI.create(url).toURL().openConnection(Proxy.NO_PROXY);
            int timeoutMs = (int) Math.min(timeout.toMillis(), Integer.MAX_VALUE);
            connection.setRequestMethod(method);
            connection.setConnectTimeout(timeoutMs);
            connection.setReadTimeout(timeoutMs);
            if (json != null) {
                connection.setRequestProperty("Content-Type", "application/json");
                connection.setDoOutput(true);
                connection.getOutputStream().write(json.getBytes(UTF_8));
            }
            int status = connection.getResponseCode();
            boolean failed = status >= 400;
            try (InputStream body = failed ? connection.getErrorStream() : connection.getInputStream()) {
                String text = body == null ? "" : new String(body.readAllBytes(), UTF_8);
                if (status == HttpURLConnection.HTTP_GATEWAY_TIMEOUT) {
                    lastTimeout = text.strip();
                }
                if (failed) {
                    throw new IllegalStateException(text.isBlank() ? url + " returned " + status : text.strip());
                }
                return text;
            }
        } catch (IOException e) {
            throw new UncheckedIOException(method + " " + url + " failed: " + e.getMessage(), e);
        }
    }
}
