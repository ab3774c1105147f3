package kafkatests;

import java.util.stream.DoubleStream;

/** One scrape of a node's /metrics endpoint, in the Prometheus text format. */
record Metrics(String text) {
    /** Returns the sum of a metric's series that have the given labels, as pairs of name and value. */
    long sum(String name, String... labels) {
        return (long) series(name, labels).sum();
    }

    /** Returns the value of one series, or -1 if it is absent, which no test can mistake for an offset or ID. */
    long value(String name, String... labels) {
        return (long) series(name, labels).findFirst().orElse(-1);
    }

    private DoubleStream series(String name, String[] labels) {
        return text.lines()
            .filter(line -> line.startsWith(name + " ") || line.startsWith(name + "{"))
            .filter(line -> hasLabels(line, labels))
            .mapToDouble(line -> Double.parseDouble(line.substring(line.lastIndexOf(' ') + 1)));
    }

    private static boolean hasLabels(String line, String[] labels) {
        for (int i = 0; i < labels.length; i += 2) {
            if (!line.contains(labels[i] + "=\"" + labels[i + 1] + "\"")) {
                return false;
            }
        }
        return true;
    }
}
