package kafkatests;

import java.util.ArrayList;
import java.util.List;
import javassist.CannotCompileException;
import javassist.ClassPool;
import javassist.CtClass;
import javassist.CtConstructor;
import javassist.CtField;
import javassist.CtMethod;
import javassist.Modifier;
import javassist.NotFoundException;
import javassist.expr.ExprEditor;
import javassist.expr.MethodCall;

/**
 * Writes modified copies of Kafka's server and harness classes, which precede Kafka's jars on the class
 * path. This file lists every modification. No test class is modified.
 *
 * <p>Usage: {@code Instrumenter OUTPUT_DIRECTORY}.
 */
public final class Instrumenter {
    private static final String HARNESS = "org.apache.kafka.common.test.";

    /** Methods of the server classes that only return a constructor argument, or log. */
    private static final String UNCHANGED_METHODS =
        "sharedServer|config|configSchema|bootstrapMetadata|time|clusterId|nodeId|brokerConfig|controllerConfig"
            + "|metaPropsEnsemble|socketFactory|controllerQuorumVotersFuture|socketServerFirstBoundPortFuture"
            + "|logger|loggerName|logIdent|msgWithLogIdent|is.*Enabled|trace|debug|info|warn|error|fatal|.*\\$.*";

    private final List<CtClass> modified = new ArrayList<>();

    public static void main(String[] args) throws Exception {
        Instrumenter instrumenter = new Instrumenter();
        instrumenter.redirect("kafka.server.BrokerServer", "broker");
        instrumenter.redirect("kafka.server.ControllerServer", "controller");
        instrumenter.redirect("kafka.server.SharedServer", "shared");
        instrumenter.allowStandIn("org.apache.kafka.raft.KafkaRaftClient");
        instrumenter.allowStandIn("org.apache.kafka.controller.QuorumController");
        instrumenter.hookBrokerConfig();
        instrumenter.useReleasedVersions();
        instrumenter.hookTestKit();
        instrumenter.allocatePortsSequentially();
        instrumenter.avoidKeyGeneration();
        instrumenter.hookYammerRegistry();
        for (CtClass type : instrumenter.modified) {
            type.writeFile(args[0]);
        }
    }

    private CtClass modify(String name) throws NotFoundException {
        CtClass type = ClassPool.getDefault().get(name);
        if (!modified.contains(type)) {
            modified.add(type);
        }
        return type;
    }

    /** Makes the public methods of a constructed server call the StandIn that Servers.FACTORY returns. */
    private void redirect(String className, String factory) throws Exception {
        CtClass type = modify(className);
        type.addField(CtField.make("private kafkatests.StandIn standIn;", type));
        for (CtConstructor constructor : type.getDeclaredConstructors()) {
            constructor.insertAfter("standIn = kafkatests.Servers." + factory + "(this);");
        }
        for (CtMethod method : type.getDeclaredMethods()) {
            int modifiers = method.getModifiers();
            if (!Modifier.isPublic(modifiers) || Modifier.isStatic(modifiers)
                || method.getName().matches(UNCHANGED_METHODS)) {
                continue;
            }
            String call = "standIn.call(\"" + method.getName() + "\", $args, $type)";
            boolean isVoid = method.getReturnType() == CtClass.voidType;
            String statement = isVoid ? "{" + call + "; return;}" : "return ($r) " + call + ";";
            method.insertBefore("if (standIn != null) " + statement);
        }
    }

    /** Removes the modifier final from a class, because a stand-in is a subclass. */
    private void allowStandIn(String className) throws NotFoundException {
        CtClass type = modify(className);
        type.setModifiers(Modifier.clear(type.getModifiers(), Modifier.FINAL));
    }

    /** Replaces the harnesses' default of unreleased metadata and API versions with the released ones. */
    private void useReleasedVersions() throws Exception {
        modify("org.apache.kafka.server.common.MetadataVersion")
            .getDeclaredMethod("latestTesting").setBody("return LATEST_PRODUCTION;");
        modify(HARNESS + "api.ClusterConfig")
            .getDeclaredMethod("metadataVersion").insertAfter("$_ = kafkatests.Harness.released($_);");
        for (CtMethod method : modify("org.apache.kafka.common.protocol.ApiKeys").getDeclaredMethods("latestVersion")) {
            method.setBody("return messageType.highestSupportedVersion(false);");
        }
    }

    private void hookBrokerConfig() throws Exception {
        modify("kafka.server.BrokerServer").getDeclaredMethod("config")
            .insertAfter("$_ = kafkatests.Servers.configForCaller(this, $_);");
    }

    private void hookTestKit() throws Exception {
        CtClass testKit = modify(HARNESS + "KafkaClusterTestKit");
        testKit.getDeclaredMethod("close").insertBefore("kafkatests.Harness.beforeClose(this);");
        testKit.getDeclaredMethod("formatNode").instrument(new ExprEditor() {
            @Override
            public void edit(MethodCall call) throws CannotCompileException {
                if (call.getClassName().endsWith(".Formatter") && call.getMethodName().equals("run")) {
                    call.replace("kafkatests.Harness.setFeatureLevels($0, nodes.bootstrapMetadata()); $proceed();");
                }
            }
        });
    }

    private void allocatePortsSequentially() throws Exception {
        modify("org.apache.kafka.server.ServerSocketFactory$KafkaServerSocketFactory")
            .getDeclaredMethod("openServerSocket").insertBefore("$2 = kafkatests.Harness.assignPort($2);");
    }

    /** Avoids RSA operations, which would take most of the CPU time of a short test. */
    private void avoidKeyGeneration() throws Exception {
        modify(HARNESS + "KafkaClusterTestKit$Builder").getDeclaredMethod("build").instrument(new ExprEditor() {
            @Override
            public void edit(MethodCall call) throws CannotCompileException {
                if (call.getMethodName().equals("createSslConfig")) {
                    call.replace("if ((brokerSecurityProtocol + controllerSecurityProtocol).contains(\"SSL\"))"
                        + " $_ = $proceed(); else $_ = new java.util.HashMap();");
                }
            }
        });
        modify("org.apache.kafka.test.TestSslUtils").getDeclaredMethod("generateKeyPair")
            .insertBefore("if ($1.equals(\"RSA\")) return kafkatests.Harness.nextRsaKeyPair();");
    }

    private void hookYammerRegistry() throws Exception {
        modify("org.apache.kafka.server.metrics.KafkaYammerMetrics").getDeclaredMethod("defaultRegistry")
            .insertAfter("$_ = kafkatests.YammerMetrics.registryForCaller($_);");
    }
}
