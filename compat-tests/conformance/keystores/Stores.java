import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.TreeSet;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;
import org.apache.kafka.common.utils.Utils;

/** Responds with one line to each line "keytool ARGUMENT..." or "load PROPERTIES_FILE", separated by tabs. */
final class Stores {
    private Stores() {}

    public static void main(String[] args) throws Exception {
        // The default iteration counts would take most of the test's time.
        System.setProperty("jdk.jceks.iterationCount", "10000");
        for (String use : List.of("certPbe", "keyPbe", "mac")) {
            System.setProperty("keystore.pkcs12." + use + "IterationCount", "100");
        }
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            List<String> words = List.of(line.split("\t"));
            String result;
            try {
                result = words.getFirst().equals("load") ? load(Path.of(words.get(1))) : keytool(words);
            } catch (Exception e) {
                result = "rejected: " + e + ", " + e.getCause();
            }
            System.out.println(result.replace('\n', ' '));
        }
    }

    /** Runs keytool in this JVM. Arguments of the form -J-Dname=value set a system property for one run. */
    private static String keytool(List<String> words) throws Exception {
        var arguments = new ArrayList<String>();
        var properties = new ArrayList<String>();
        for (String word : words.subList(1, words.size())) {
            if (word.startsWith("-J-D")) {
                String[] property = word.substring("-J-D".length()).split("=");
                System.setProperty(property[0], property[1]);
                properties.add(property[0]);
            } else {
                arguments.add(word);
            }
        }
        try {
            Class<?> tool = Class.forName("sun.security.tools.keytool.Main");
            Object status = tool.getMethod("run", String[].class, java.io.PrintStream.class)
                    .invoke(tool.getConstructor().newInstance(), arguments.toArray(String[]::new), System.err);
            return "status " + status;
        } finally {
            properties.forEach(System::clearProperty);
        }
    }

    /** Returns the subjects of each key's chain, and of the trusted certificates. */
    private static String load(Path file) throws Exception {
        var definitions = new ConfigDef().withClientSslSupport();
        var config = new AbstractConfig(definitions, Utils.loadProps(file.toString()), false);
        var found = new TreeSet<String>();
        try (var factory = new DefaultSslEngineFactory()) {
            factory.configure(config.values());
            KeyStore keys = factory.keystore();
            for (String alias : keys == null ? List.<String>of() : Collections.list(keys.aliases())) {
                if (keys.entryInstanceOf(alias, KeyStore.PrivateKeyEntry.class)) {
                    var chain = new StringBuilder("key");
                    for (Certificate certificate : keys.getCertificateChain(alias)) {
                        chain.append(' ').append(((X509Certificate) certificate).getSubjectX500Principal());
                    }
                    found.add(chain.toString());
                }
            }
            if (factory.truststore() != null) {
                var trust = TrustManagerFactory.getInstance("PKIX");
                trust.init(factory.truststore());
                for (X509Certificate ca : ((X509TrustManager) trust.getTrustManagers()[0]).getAcceptedIssuers()) {
                    found.add("trusts " + ca.getSubjectX500Principal());
                }
            }
        }
        return String.join("; ", found);
    }
}
