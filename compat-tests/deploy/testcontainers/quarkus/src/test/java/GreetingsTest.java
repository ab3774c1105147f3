import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.quarkus.test.junit.QuarkusTest;
import io.smallrye.mutiny.Multi;
import jakarta.inject.Inject;
import org.eclipse.microprofile.reactive.messaging.Channel;
import org.eclipse.microprofile.reactive.messaging.Emitter;
import org.junit.jupiter.api.Test;

/** Sends a record through the broker that Dev Services starts. No other broker is configured. */
@QuarkusTest
class GreetingsTest {
    @Inject @Channel("out") Emitter<String> out;
    @Inject @Channel("in") Multi<String> in;

    @Test
    void receivesWhatItSends() throws Exception {
        var received = in.toUni().subscribeAsCompletionStage();
        out.send("hello").toCompletableFuture().get(60, SECONDS);
        assertEquals("hello", received.get(60, SECONDS));
    }
}
