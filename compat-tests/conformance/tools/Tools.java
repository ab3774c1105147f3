import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.PrintStream;
import java.lang.classfile.ClassFile;
import java.lang.classfile.ClassTransform;
import java.lang.classfile.instruction.InvokeInstruction;
import java.lang.constant.ClassDesc;
import java.lang.invoke.MethodHandles;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Apache Kafka's tools sequentially in one JVM, because starting a JVM takes seconds.
 * Each request on stdin is an int32 count followed by int32-length-prefixed UTF-8 strings: the
 * class, its standard input and its arguments. Each response on stdout is an int32 exit status
 * followed by the tool's length-prefixed standard output and standard error.
 */
public final class Tools {
    /** Thrown to unwind a tool that tries to exit the JVM. */
    private static final class ExitError extends Error {
        private static final long serialVersionUID = 1L;
    }

    /** Loads argparse4j's parser with its calls of System.exit redirected to Kafka's Exit, which can be intercepted. */
    private static void redirectParserExit() throws IOException, ReflectiveOperationException {
        String internal = "net.sourceforge.argparse4j.internal.";
        byte[] parser;
        try (var in = ClassLoader.getSystemResourceAsStream(internal.replace('.', '/') + "ArgumentParserImpl.class")) {
            parser = in.readAllBytes();
        }
        ClassFile files = ClassFile.of();
        parser = files.transformClass(files.parse(parser), ClassTransform.transformingMethodBodies((code, element) -> {
            if (element instanceof InvokeInstruction call && call.name().equalsString("exit")) {
                code.invokestatic(ClassDesc.of(Exit.class.getName()), "exit", call.typeSymbol());
            } else {
                code.with(element);
            }
        }));
        Class<?> sibling = Class.forName(internal + "UnrecognizedArgumentException");
        MethodHandles.privateLookupIn(sibling, MethodHandles.lookup()).defineClass(parser);
    }

    private static int status;
    private static boolean exited;

    private static void exit(int code) {
        if (!exited) {
            exited = true;
            status = code;
            PrintStream nothing = new PrintStream(java.io.OutputStream.nullOutputStream());
            System.setOut(nothing);
            System.setErr(nothing);
        }
        throw new ExitError();
    }

    private static String string(DataInputStream in) throws IOException {
        return new String(in.readNBytes(in.readInt()), StandardCharsets.UTF_8);
    }

    private static void write(DataOutputStream out, ByteArrayOutputStream bytes) throws IOException {
        out.writeInt(bytes.size());
        bytes.writeTo(out);
    }

    public static void main(String[] unused) throws Exception {
        DataInputStream in = new DataInputStream(System.in);
        DataOutputStream out = new DataOutputStream(System.out);
        redirectParserExit();
        Exit.setExitProcedure((code, message) -> exit(code));
        Exit.setHaltProcedure((code, message) -> exit(code));
        List<Runnable> hooks = new ArrayList<>();
        Exit.setShutdownHookAdder((name, hook) -> hooks.add(hook));
        while (true) {
            int count;
            try {
                count = in.readInt();
            } catch (EOFException e) {
                System.exit(0);
                return;
            }
            String tool = string(in);
            System.setIn(new ByteArrayInputStream(string(in).getBytes(StandardCharsets.UTF_8)));
            String[] arguments = new String[count - 2];
            for (int i = 0; i < arguments.length; i++) {
                arguments[i] = string(in);
            }
            ByteArrayOutputStream stdout = new ByteArrayOutputStream();
            ByteArrayOutputStream stderr = new ByteArrayOutputStream();
            System.setOut(new PrintStream(stdout, true, StandardCharsets.UTF_8));
            System.setErr(new PrintStream(stderr, true, StandardCharsets.UTF_8));
            status = 0;
            exited = false;
            try {
                Class.forName(tool).getMethod("main", String[].class).invoke(null, (Object) arguments);
            } catch (InvocationTargetException e) {
                if (!exited) {
                    status = 1;
                    e.getCause().printStackTrace();
                }
            }
            hooks.forEach(Runnable::run);
            hooks.clear();
            out.writeInt(status);
            write(out, stdout);
            write(out, stderr);
            out.flush();
        }
    }
}
