package minikafka.junit;

import static java.nio.file.attribute.PosixFilePermissions.asFileAttribute;

import java.io.File;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.ThreadLocalRandom;

/** Extracts the broker's executable from its jar, once for each JVM. The jar stores it without compression. */
final class Binary {
    private static Path extracted;
    /** Removes the executable when its stdin ends, which also follows SIGKILL. This reference keeps the pipe open. */
    private static Process cleaner;

    private Binary() {}

    static synchronized Path path() throws IOException {
        if (extracted != null && Files.exists(extracted)) {
            return extracted;
        }
        String os = operatingSystem();
        String arch = System.getProperty("os.arch").replace("x86_64", "amd64").replace("aarch64", "arm64");
        String platform = os + "-" + arch;
        if (!List.of("linux", "darwin", "windows").contains(os) || !List.of("amd64", "arm64").contains(arch)) {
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
            copy(content, file);
            file.toFile().setExecutable(true);
            extracted = file;
            return file;
        }
    }

    /** Returns the name that Go has for the operating system. */
    private static String operatingSystem() {
        String name = System.getProperty("os.name").toLowerCase(Locale.ROOT);
        if (name.startsWith("windows")) {
            return "windows";
        }
        return name.startsWith("mac") ? "darwin" : name;
    }

    /** Is like Files.copy, whose small buffer would need thousands of calls in a JVM that still interprets them. */
    private static void copy(InputStream content, Path file) throws IOException {
        byte[] buffer = new byte[256 << 10];
        try (OutputStream out = new FileOutputStream(file.toFile())) {
            for (int length = content.read(buffer); length >= 0; length = content.read(buffer)) {
                out.write(buffer, 0, length);
            }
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
        // Files.createTempDirectory would initialize SecureRandom, which is slow. The name need not be secret, because
        // the creation fails if another user has put anything at that path.
        String name = "minikafka-bin-" + Long.toHexString(ThreadLocalRandom.current().nextLong());
        Path directory = parent.toPath().resolve(name);
        if (isWindows) { // Each user has a private temporary directory.
            Files.createDirectory(directory);
        } else {
            Files.createDirectory(directory, asFileAttribute(PosixFilePermissions.fromString("rwx------")));
        }
        cleaner.getOutputStream().write(name.concat(System.lineSeparator()).getBytes());
        cleaner.getOutputStream().flush();
        directory.toFile().deleteOnExit();
        return directory;
    }
}
