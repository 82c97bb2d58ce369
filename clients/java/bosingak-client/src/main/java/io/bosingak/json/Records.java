package io.bosingak.json;

import java.lang.reflect.Constructor;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.RecordComponent;
import java.lang.reflect.Type;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Base64;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/**
 * Fills records from parsed JSON, by the names of their components.
 *
 * <p>Unknown fields are ignored. A missing field is 0, false or empty, or null if its type has no empty value. An
 * unknown enum value is the constant {@code UNRECOGNIZED}, and an unset one is null if its component is nullable.
 */
public final class Records {
    private record Shape(List<Field> fields, Constructor<?> constructor) {}

    private record Field(String name, Type type, boolean isOptionalEnum) {
        Field(RecordComponent component) {
            this(
                    fieldName(component),
                    component.getGenericType(),
                    component.getType().isEnum() && component.getAnnotatedType().isAnnotationPresent(Nullable.class));
        }

        @Nullable
        Object read(Map<String, Object> object) {
            Object json = object.get(name);
            boolean isUnset = isOptionalEnum && (json == null || json.toString().endsWith("_UNSPECIFIED"));
            return isUnset ? null : value(type, json);
        }
    }

    private static final ClassValue<Shape> SHAPES = new ClassValue<>() {
        @Override
        protected Shape computeValue(Class<?> type) {
            RecordComponent[] components = type.getRecordComponents();
            Class<?>[] types =
                    Arrays.stream(components).map(RecordComponent::getType).toArray(Class<?>[]::new);
            try {
                return new Shape(Arrays.stream(components).map(Field::new).toList(), type.getConstructor(types));
            } catch (NoSuchMethodException e) {
                throw new IllegalStateException(e);
            }
        }
    };

    private static final ClassValue<Map<String, Object>> CONSTANTS = new ClassValue<>() {
        @Override
        protected Map<String, Object> computeValue(Class<?> type) {
            // The values of Trigger.State start with TRIGGER_STATE_, and those of Receipt.Outcome with OUTCOME_.
            String prefix = upperSnake(type);
            Map<String, Object> constants = new HashMap<>();
            for (Object constant : type.getEnumConstants()) {
                String name = ((Enum<?>) constant).name();
                constants.put(name, constant);
                constants.put(prefix + name, constant);
                if (type.isMemberClass()) {
                    constants.put(upperSnake(type.getEnclosingClass()) + prefix + name, constant);
                }
            }
            return constants;
        }
    };

    private Records() {}

    /** Returns the record for a parsed object. */
    public static <T> T read(Class<T> type, @Nullable Object json) {
        Shape shape = SHAPES.get(type);
        Map<String, Object> object = Json.asObject(json);
        Object[] values = new Object[shape.fields().size()];
        for (int i = 0; i < values.length; i++) {
            values[i] = shape.fields().get(i).read(object);
        }
        try {
            return type.cast(shape.constructor().newInstance(values));
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
    }

    /** Returns the name of a component's JSON field. */
    public static String fieldName(RecordComponent component) {
        JsonName name = component.getAnnotation(JsonName.class);
        return name == null ? component.getName() : name.value();
    }

    /** Parses a timestamp of a response. */
    public static Instant instant(String text) {
        return Times.instant(text);
    }

    /** Parses a duration of a response, such as {@code 0.250s}. */
    public static Duration duration(Object json) {
        return Times.duration(json.toString());
    }

    /** Converts one parsed value to a type. */
    public static @Nullable Object value(Type type, @Nullable Object json) {
        if (type instanceof ParameterizedType generic) {
            if (generic.getRawType() == Map.class) {
                return Collections.unmodifiableMap(Json.asObject(json));
            }
            Type item = generic.getActualTypeArguments()[0];
            return json == null
                    ? List.of()
                    : ((List<?>) json).stream().map(one -> value(item, one)).toList();
        }
        Class<?> plain = (Class<?>) type;
        String text = json == null || json instanceof Map ? "" : json.toString();
        if (plain == String.class) {
            return text;
        } else if (plain == boolean.class) {
            return Boolean.TRUE.equals(json);
        } else if (plain == int.class) {
            return text.isEmpty() ? 0 : (int) Long.parseLong(text);
        } else if (plain == long.class) {
            return text.isEmpty() ? 0L : text.startsWith("-") ? Long.parseLong(text) : Long.parseUnsignedLong(text);
        } else if (plain == byte[].class) {
            return Base64.getDecoder().decode(text);
        } else if (plain.isEnum()) {
            Map<String, Object> constants = CONSTANTS.get(plain);
            return constants.getOrDefault(json == null ? "UNSPECIFIED" : text, constants.get("UNRECOGNIZED"));
        } else if (json == null) {
            return null;
        } else if (plain == Integer.class) {
            // A number that can be unset: the protocol has 0 for that, and its largest value for 0.
            return text.equals("0") ? null : Integer.valueOf(text.equals("4294967295") ? "0" : text);
        } else if (plain == Instant.class) {
            return Times.instant(text);
        }
        return plain == Duration.class ? duration(text) : read(plain, json);
    }

    private static String upperSnake(Class<?> type) {
        JsonName renamed = type.getAnnotation(JsonName.class);
        String name = renamed == null ? type.getSimpleName() : renamed.value();
        return name.replaceAll("(?<=.)(?=[A-Z])", "_").toUpperCase(Locale.ROOT) + "_";
    }
}
