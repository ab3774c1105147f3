package minikafka.junit;

import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * Converts between JSON text and Map, List, String, Number, Boolean and null. It replaces a dependency on a JSON
 * library, whose version could conflict with the application's.
 */
final class Json {
    private static final String ESCAPE_LETTERS = "\"\\/bfnrt";
    private static final String ESCAPED_CHARACTERS = "\"\\/\b\f\n\r\t";

    private final String text;
    private int position;

    private Json(String text) { this.text = text; }

    /** Returns the value of the text, with numbers as BigDecimal. Throws an IllegalArgumentException if invalid. */
    static Object parse(String text) {
        Json parser = new Json(text);
        Object value = parser.readValue();
        parser.skipWhitespace();
        if (parser.position < text.length()) {
            throw parser.error("the end");
        }
        return value;
    }

    /** Returns an object with the given names and values, which alternate. */
    static Map<String, Object> object(Object... namesAndValues) {
        Map<String, Object> object = new LinkedHashMap<>();
        for (int i = 0; i < namesAndValues.length; i += 2) {
            object.put((String) namesAndValues[i], namesAndValues[i + 1]);
        }
        return object;
    }

    /** Returns the elements of an array of objects. Go encodes an empty array as null or omits it. */
    @SuppressWarnings("unchecked")
    static List<Map<?, ?>> objects(Object array) { return array == null ? List.of() : (List<Map<?, ?>>) array; }

    static int intField(Map<?, ?> object, String name) { return ((Number) object.get(name)).intValue(); }

    static String format(Object value) {
        StringBuilder out = new StringBuilder();
        write(out, value);
        return out.toString();
    }

    private static void write(StringBuilder out, Object value) {
        String separator = "";
        if (value instanceof String) {
            writeString(out, (String) value);
        } else if (value instanceof Map) {
            out.append('{');
            for (Map.Entry<?, ?> field : ((Map<?, ?>) value).entrySet()) {
                writeString(out.append(separator), (String) field.getKey());
                write(out.append(':'), field.getValue());
                separator = ",";
            }
            out.append('}');
        } else if (value instanceof List) {
            out.append('[');
            for (Object element : (List<?>) value) {
                write(out.append(separator), element);
                separator = ",";
            }
            out.append(']');
        } else {
            out.append(value);
        }
    }

    private static void writeString(StringBuilder out, String value) {
        out.append('"');
        for (char c : value.toCharArray()) {
            if (c == '"' || c == '\\') {
                out.append('\\').append(c);
            } else if (c < ' ') {
                out.append(String.format("\\u%04x", (int) c));
            } else {
                out.append(c);
            }
        }
        out.append('"');
    }

    private Object readValue() {
        if (accept("{")) {
            return readObject();
        } else if (accept("[")) {
            return readArray();
        } else if (accept("\"")) {
            return readString();
        } else if (accept("true")) {
            return true;
        } else if (accept("false")) {
            return false;
        } else if (accept("null")) {
            return null;
        }
        return readNumber();
    }

    private Map<String, Object> readObject() {
        Map<String, Object> object = new LinkedHashMap<>();
        if (accept("}")) {
            return object;
        }
        do {
            expect("\"");
            String name = readString();
            expect(":");
            object.put(name, readValue());
        } while (accept(","));
        expect("}");
        return object;
    }

    private List<Object> readArray() {
        List<Object> array = new ArrayList<>();
        if (accept("]")) {
            return array;
        }
        do {
            array.add(readValue());
        } while (accept(","));
        expect("]");
        return array;
    }

    /** Reads the rest of a string after its opening quote. */
    private String readString() {
        StringBuilder value = new StringBuilder();
        for (char c = readCharacter(); c != '"'; c = readCharacter()) {
            value.append(c == '\\' ? readEscape() : c);
        }
        return value.toString();
    }

    private char readEscape() {
        char letter = readCharacter();
        if (letter != 'u') {
            int index = ESCAPE_LETTERS.indexOf(letter);
            if (index < 0) {
                throw error("an escape sequence");
            }
            return ESCAPED_CHARACTERS.charAt(index);
        }
        int code = 0;
        for (int i = 0; i < 4; i++) {
            int digit = Character.digit(readCharacter(), 16);
            if (digit < 0) {
                throw error("a hexadecimal digit");
            }
            code = code * 16 + digit;
        }
        return (char) code;
    }

    private char readCharacter() {
        if (position == text.length()) {
            throw error("a closing quote");
        }
        return text.charAt(position++);
    }

    private BigDecimal readNumber() {
        int start = position;
        skipAny("+-.0123456789Ee");
        try {
            return new BigDecimal(text.substring(start, position));
        } catch (NumberFormatException e) {
            position = start;
            throw error("a value");
        }
    }

    /** Skips whitespace, and then consumes the token if it is next. */
    private boolean accept(String token) {
        skipWhitespace();
        boolean isNext = text.startsWith(token, position);
        if (isNext) {
            position += token.length();
        }
        return isNext;
    }

    private void expect(String token) {
        if (!accept(token)) {
            throw error(token);
        }
    }

    private void skipWhitespace() { skipAny(" \t\r\n"); }

    private void skipAny(String characters) {
        while (position < text.length() && characters.indexOf(text.charAt(position)) >= 0) {
            position++;
        }
    }

    private IllegalArgumentException error(String expected) {
        String excerpt = text.length() > 200 ? text.substring(0, 200) + "..." : text;
        return new IllegalArgumentException("invalid JSON: expected " + expected + " at " + position + ": " + excerpt);
    }
}
