package kafkatests;

/** One scrape of a node's /metrics endpoint, in the Prometheus text format. */
record Metrics(String text) {
    /** Returns the sum of a metric's series that have the given labels, as pairs of name and value. */
    long sum(String name, String... labels) {
        return (long) text.lines()
            .filter(line -> line.startsWith(name + " ") || line.startsWith(name + "{"))
            .filter(line -> hasLabels(line, labels))
            .mapToDouble(line -> Double.parseDouble(line.substring(line.lastIndexOf(' ') + 1)))
            .sum();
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
