package io.bosingak.json;

import java.io.StringWriter;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.jspecify.annotations.Nullable;
import tools.jackson.core.JacksonException;
import tools.jackson.core.JsonGenerator;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.ObjectReadContext;
import tools.jackson.core.ObjectWriteContext;
import tools.jackson.core.json.JsonFactory;

/** Converts between JSON and maps, lists and scalars. */
public final class Json {
    /** A reader of the value at the parser's current token. It consumes the whole value. */
    public interface Reader {
        @Nullable
        Object read(JsonParser parser);
    }

    /** A value that writes itself. */
    public interface Writable {
        void write(JsonGenerator out);
    }

    private static final JsonFactory FACTORY = new JsonFactory();

    private Json() {}

    /** Returns a mutable object from alternating names and values. Fields that are null are not written. */
    public static Map<String, Object> object(@Nullable Object... fields) {
        Map<String, Object> object = new LinkedHashMap<>();
        for (int i = 0; i < fields.length; i += 2) {
            object.put((String) fields[i], fields[i + 1]);
        }
        return object;
    }

    /** Casts a parsed value to an object. A missing value is an empty object. */
    @SuppressWarnings("unchecked")
    public static Map<String, Object> asObject(@Nullable Object value) {
        return value == null ? Map.of() : (Map<String, Object>) value;
    }

    /** Casts a parsed value to a list of objects. A missing value is an empty list. */
    public static List<Map<String, Object>> asObjects(@Nullable Object value) {
        return value == null
                ? List.of()
                : ((List<?>) value).stream().map(Json::asObject).toList();
    }

    /** Parses one object, or throws {@link IllegalArgumentException}. */
    public static Map<String, Object> parse(byte[] json) {
        return parse(json, Map.of());
    }

    /** Like {@link #parse(byte[])}, with readers for some of the object's own fields. */
    public static Map<String, Object> parse(byte[] json, Map<String, Reader> readers) {
        try (JsonParser parser = FACTORY.createParser(ObjectReadContext.empty(), json)) {
            if (parser.nextToken() == JsonToken.START_OBJECT) {
                Map<String, Object> object = new LinkedHashMap<>();
                for (String name = parser.nextName(); name != null; name = parser.nextName()) {
                    parser.nextToken();
                    object.put(name, readers.getOrDefault(name, Json::read).read(parser));
                }
                if (parser.nextToken() == null) {
                    return object;
                }
            }
            throw new IllegalArgumentException("expected one JSON object");
        } catch (JacksonException e) {
            throw new IllegalArgumentException("expected one JSON object: " + e.getOriginalMessage(), e);
        }
    }

    /** Writes a value. Timestamps, durations, enums and bytes get their forms in the protocol. */
    public static String write(Object value) {
        StringWriter text = new StringWriter();
        try (JsonGenerator out = FACTORY.createGenerator(ObjectWriteContext.empty(), text)) {
            write(out, value);
        }
        return text.toString();
    }

    /** Returns a scalar as the text of a JSON string or a query parameter. */
    public static String text(Object value) {
        if (value instanceof Duration length) {
            BigDecimal seconds = BigDecimal.valueOf(length.getSeconds()).add(BigDecimal.valueOf(length.getNano(), 9));
            return seconds.stripTrailingZeros().toPlainString() + "s";
        } else if (value instanceof Enum<?> constant) {
            return constant.name().toLowerCase(Locale.ROOT);
        } else if (value instanceof byte[] bytes) {
            return Base64.getEncoder().encodeToString(bytes);
        } else if (value instanceof CharSequence
                || value instanceof Number
                || value instanceof Boolean
                || value instanceof Instant
                || value instanceof LocalDate
                || value instanceof LocalDateTime) {
            return value.toString();
        }
        throw new IllegalArgumentException(
                "expected a map, a list or a scalar, got " + value.getClass().getName());
    }

    /** Reads the value at the parser's current token, for a part of a {@link Reader}. */
    public static @Nullable Object read(JsonParser parser) {
        return switch (parser.currentToken()) {
            case START_OBJECT -> {
                Map<String, Object> object = new LinkedHashMap<>();
                for (String name = parser.nextName(); name != null; name = parser.nextName()) {
                    parser.nextToken();
                    object.put(name, read(parser));
                }
                yield object;
            }
            case START_ARRAY -> {
                List<@Nullable Object> list = new ArrayList<>();
                while (parser.nextToken() != JsonToken.END_ARRAY) {
                    list.add(read(parser));
                }
                yield list;
            }
            case VALUE_STRING -> parser.getString();
            case VALUE_NUMBER_INT, VALUE_NUMBER_FLOAT -> parser.getNumberValue();
            case VALUE_TRUE, VALUE_FALSE -> parser.getBooleanValue();
            default -> null;
        };
    }

    /** Like {@link #write(Object)}, for a part of a {@link Writable}. */
    public static void write(JsonGenerator out, @Nullable Object value) {
        if (value == null) {
            out.writeNull();
        } else if (value instanceof Writable writable) {
            writable.write(out);
        } else if (value instanceof Map<?, ?> object) {
            out.writeStartObject();
            object.forEach((name, field) -> {
                if (field != null) {
                    write(out.writeName(name.toString()), field);
                }
            });
            out.writeEndObject();
        } else if (value instanceof Collection<?> list) {
            out.writeStartArray();
            list.forEach(item -> write(out, item));
            out.writeEndArray();
        } else if (value instanceof Number number) {
            out.writeNumber(number.toString());
        } else if (value instanceof Boolean flag) {
            out.writeBoolean(flag);
        } else {
            out.writeString(text(value));
        }
    }
}
