package minikafka.junit;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Locale;

/** Extracts the broker's executable from its jar, once for each JVM. */
final class Binary {
    private static Path extracted;
    /** Removes the executable when its stdin ends, which also follows SIGKILL. This reference keeps the pipe open. */
    private static Process cleaner;

    private Binary() {}

    static synchronized Path path() throws IOException {
        if (extracted != null && Files.exists(extracted)) {
            return extracted;
        }
        String os = System.getProperty("os.name").toLowerCase(Locale.ROOT)
            .replaceFirst("^windows.*", "windows").replaceFirst("^mac.*", "darwin");
        String arch = System.getProperty("os.arch").replace("x86_64", "amd64").replace("aarch64", "arm64");
        String platform = os + "-" + arch;
        if (!platform.matches("(linux|darwin|windows)-(amd64|arm64)")) {
            throw new IllegalStateException("Mini Kafka does not support " + platform
                + "; it runs on Linux, macOS and Windows on amd64 and arm64");
        }
        boolean isWindows = os.equals("windows");
        String name = isWindows ? "minikafka.exe" : "minikafka";
        try (InputStream content = Binary.class.getResourceAsStream("/minikafka-" + platform + "/" + name)) {
            if (content == null) {
                throw new IllegalStateException("Mini Kafka's binary is not on the class path; "
                    + "add the test dependency localhost.minikafka:minikafka-" + platform);
            }
            Path file = createDirectory(isWindows).resolve(name);
            file.toFile().deleteOnExit();
            Files.copy(content, file);
            file.toFile().setExecutable(true);
            extracted = file;
            return file;
        }
    }

    /** Creates a private directory that is removed after this JVM has exited. */
    private static Path createDirectory(boolean isWindows) throws IOException {
        // The cleaner starts first and reads the directory's name, because a process takes long to start.
        // Windows cannot remove the file of a running broker, so ping provides a delay.
        ProcessBuilder builder = isWindows
            ? new ProcessBuilder("cmd", "/d", "/v:on", "/c", "set /p d= && (sort & ping -n 8 ::1 & rmdir /s /q !d!)")
            : new ProcessBuilder("/bin/sh", "-c", "trap '' HUP INT TERM; read d && { read _; command -p rm -rf $d; }");
        File parent = new File(System.getProperty("java.io.tmpdir")).getAbsoluteFile();
        cleaner = builder.directory(parent).redirectErrorStream(true)
            .redirectOutput(ProcessBuilder.Redirect.DISCARD).start();
        Path directory = Files.createTempDirectory(parent.toPath(), "minikafka-bin-");
        cleaner.getOutputStream().write(directory.getFileName().toString().concat(System.lineSeparator()).getBytes());
        cleaner.getOutputStream().flush();
        directory.toFile().deleteOnExit();
        return directory;
    }
}
