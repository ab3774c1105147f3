package shop;

import io.smallrye.mutiny.Uni;
import io.smallrye.reactive.messaging.kafka.transactions.KafkaTransactions;
import jakarta.enterprise.context.ApplicationScoped;
import jakarta.inject.Inject;
import java.util.List;
import org.eclipse.microprofile.reactive.messaging.Channel;
import org.eclipse.microprofile.reactive.messaging.Incoming;
import org.eclipse.microprofile.reactive.messaging.Message;

/** Copies one topic to another: a batch of records and its offsets in one transaction. */
@ApplicationScoped
public class Copier {
  @Inject
  @Channel("out")
  KafkaTransactions<String> out;

  @Incoming("in")
  Uni<Void> copy(Message<List<String>> batch) {
    return out.withTransactionAndAck(batch, emitter -> {
      batch.getPayload().forEach(emitter::send);
      return Uni.createFrom().voidItem();
    });
  }
}
