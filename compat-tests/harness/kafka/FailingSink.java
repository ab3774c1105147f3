import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;

/**
 * A Kafka Connect sink that fails on offset 1 until the file in its config "repair.file" exists.
 * Like a careless driver, it puts its credentials into the exception.
 */
public final class FailingSink extends SinkConnector {
    private Map<String, String> config;

    @Override public String version() { return "1"; }
    @Override public ConfigDef config() { return new ConfigDef(); }
    @Override public void start(Map<String, String> config) { this.config = config; }
    @Override public void stop() {}
    @Override public Class<? extends Task> taskClass() { return FailingTask.class; }
    @Override public List<Map<String, String>> taskConfigs(int max) { return Collections.nCopies(max, config); }

    /** The task of the sink. */
    public static final class FailingTask extends SinkTask {
        private Map<String, String> config;

        @Override public String version() { return "1"; }
        @Override public void start(Map<String, String> config) { this.config = config; }
        @Override public void stop() {}

        @Override
        public void put(Collection<SinkRecord> records) {
            boolean isRepaired = Files.exists(Path.of(config.get("repair.file")));
            if (!isRepaired && records.stream().anyMatch(record -> record.kafkaOffset() == 1)) {
                throw new ConnectException("Failed to write", new SQLException("no table <b>teas</b> for offset 1 at "
                    + config.get("connection.url") + " with " + config.get("kennwort")));
            }
        }
    }
}
