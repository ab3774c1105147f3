package kafkatests;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.kafka.common.metadata.AbortTransactionRecord;
import org.apache.kafka.common.metadata.BeginTransactionRecord;
import org.apache.kafka.common.metadata.EndTransactionRecord;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.metadata.MetadataRecordSerde;
import org.apache.kafka.snapshot.SnapshotPath;
import org.apache.kafka.snapshot.Snapshots;

/**
 * Replays a node's copy of the metadata log with Kafka's classes.
 *
 * <p>Invariant: the image contains only records that the node has applied. They are committed, so the node
 * never truncates them, and a test that has waited for the image can rely on the node's state.
 */
final class MetadataLog {
    private final Path directory;
    private MetadataImage image = MetadataImage.EMPTY;

    MetadataLog(String metadataLogDir) {
        directory = Path.of(metadataLogDir, "__cluster_metadata-0");
    }

    synchronized MetadataImage image() {
        return image;
    }

    /** Returns the offset after the last record on disk. */
    synchronized long endOffset() throws IOException {
        List<RecordBatch> batches = newBatches();
        return batches.isEmpty() ? image.offset() + 1 : batches.get(batches.size() - 1).nextOffset();
    }

    /** Returns the latest complete snapshot, other than the one that formatting writes. */
    Optional<SnapshotPath> latestSnapshot() throws IOException {
        try (Stream<Path> files = Files.list(directory)) {
            return files.filter(file -> file.toString().endsWith(".checkpoint"))
                .flatMap(file -> Snapshots.parse(file).stream())
                .filter(snapshot -> snapshot.snapshotId().offset() > 0)
                .max(Comparator.comparing(SnapshotPath::snapshotId));
        }
    }

    /** Replays the batches up to the node's last applied offset. */
    synchronized void replayTo(long appliedOffset) throws IOException {
        MetadataDelta delta = new MetadataDelta.Builder().setImage(image).build();
        long offset = image.offset();
        for (RecordBatch batch : newBatches()) {
            if (batch.lastOffset() > appliedOffset) {
                break;
            }
            if (batch.baseOffset() != offset + 1) {
                throw new Unsupported("a metadata log that starts with a snapshot");
            }
            if (!batch.isControlBatch()) {
                batch.forEach(record -> replay(delta, record));
            }
            offset = batch.lastOffset();
        }
        if (offset > image.offset()) {
            image = delta.apply(new MetadataProvenance(offset, 0, 0, true));
        }
    }

    private static void replay(MetadataDelta delta, Record record) {
        ApiMessage message =
            MetadataRecordSerde.INSTANCE.read(new ByteBufferAccessor(record.value()), record.valueSize()).message();
        if (message instanceof AbortTransactionRecord) {
            throw new Unsupported("aborted metadata transactions");
        }
        if (!(message instanceof BeginTransactionRecord || message instanceof EndTransactionRecord)) {
            delta.replay(message);
        }
    }

    /** Returns the complete batches that follow the image. */
    private List<RecordBatch> newBatches() throws IOException {
        List<RecordBatch> batches = new ArrayList<>();
        try (Stream<Path> files = Files.list(directory)) {
            for (Path segment : files.filter(file -> file.toString().endsWith(".log")).sorted().toList()) {
                MemoryRecords records = MemoryRecords.readableRecords(ByteBuffer.wrap(Files.readAllBytes(segment)));
                for (RecordBatch batch : records.batches()) {
                    if (batch.lastOffset() > image.offset()) {
                        batches.add(batch);
                    }
                }
            }
        } catch (NoSuchFileException e) {
            // The node has not created the log yet, or the test has deleted it.
        }
        return batches;
    }
}
