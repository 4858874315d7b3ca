import java.io.ByteArrayOutputStream;
import java.util.*;
import org.apache.avro.*;
import org.apache.avro.generic.*;
import org.apache.avro.io.EncoderFactory;

/** Draws odd schemas. For each that Java accepts, it prints a line with the fingerprint, a value and the schema. */
public class Schemas {
  static final Random random = new Random(1);

  static String pick(String... choices) {
    return choices[random.nextInt(choices.length)];
  }

  static String name() {
    return "'" + pick("A", "B", "C", "D", "a.A", "b.A", ".B", "a..b", "", "1 é-$", "map", "record", "union", "a.int") + "'";
  }

  static String attributes() {
    if (random.nextInt(3) > 0) return pick("", "", " /* ' */ ");

    String key = pick("default", "doc", "aliases", "order", "namespace", "size", "items", "fields", "scale", "precision", "connect.name", "connect.parameters");
    return ",'" + key + "':" + pick("null", "1", "-1", "1.5", "1e400", "true", "'IGNORE'", "'a'", "''", "'\\ud800'", "[]", "['a','']", "{}") + attributes();
  }

  static String logical() {
    return pick("", "", ",'logicalType':" + pick("'date'", "'time-millis'", "'time-micros'", "'timestamp-micros'", "'duration'", "'other'", "5", "null",
        "'decimal'", "'decimal','precision':" + pick("0", "4", "64", "'4'") + ",'scale':" + pick("0", "2", "127", "-1")));
  }

  static String field(int depth) {
    return "{'name':'" + pick("a", "a", "b", "", "a.b") + "','type':" + type(depth) + attributes() + "}";
  }

  static String type(int depth) {
    String primitive = "'" + pick("null", "boolean", "int", "long", "float", "double", "bytes", "string") + "'";
    return switch (random.nextInt(depth > 2 ? 5 : 13)) {
      case 0 -> primitive;
      case 1 -> pick(primitive, name(), "{'type':" + name() + "}");
      case 2 -> "{'type':" + primitive + logical() + attributes() + "}";
      case 3 -> "{'type':'enum','name':" + name() + ",'symbols':['RED'" + pick("", ",''", ",'1 é'") + "]" + attributes() + "}";
      case 4 -> "{'type':'fixed','name':" + name() + ",'size':" + pick("0", "1", "12") + logical() + attributes() + "}";
      case 5 -> "{'type':'array','items':" + type(depth + 1) + attributes() + "}";
      case 6 -> "{'type':'map','values':" + type(depth + 1) + attributes() + "}";
      case 7, 8, 9 -> "[" + type(depth + 1) + "," + type(depth + 1) + pick("", "," + type(depth + 1)) + "]";
      default -> "{'type':'" + pick("record", "error") + "','name':" + name() + ",'fields':["
          + pick("", field(depth + 1), field(depth + 1) + "," + field(depth + 1)) + "]" + attributes() + "}";
    };
  }

  /** Values are alike on purpose, so that JSON doesn't show their branch. */
  static Object value(Schema schema, int depth) {
    if (depth > 20) throw new IllegalStateException("endless");

    return switch (schema.getType()) {
      case NULL -> null;
      case BOOLEAN -> true;
      case INT -> 0;
      case LONG -> 0L;
      case FLOAT -> 1f;
      case DOUBLE -> 1d;
      case BYTES -> java.nio.ByteBuffer.allocate(1);
      case STRING -> pick("RED", "AA==", "1970-01-01", "");
      case FIXED -> new GenericData.Fixed(schema);
      case ENUM -> new GenericData.EnumSymbol(schema, pick(schema.getEnumSymbols().toArray(String[]::new)));
      case ARRAY -> Arrays.asList(value(schema.getElementType(), depth + 1), value(schema.getElementType(), depth + 1));
      case MAP -> Collections.singletonMap("a", value(schema.getValueType(), depth + 1));
      case UNION -> value(schema.getTypes().get(random.nextInt(schema.getTypes().size())), depth + 1);
      case RECORD -> {
        var record = new GenericData.Record(schema);
        for (var field : schema.getFields()) record.put(field.pos(), value(field.schema(), depth + 1));
        yield record;
      }
    };
  }

  public static void main(String[] arguments) throws Exception {
    for (int left = Integer.parseInt(arguments[0]); left > 0; left--) {
      String text = type(0).replace('\'', '"');
      try {
        var schema = new Schema.Parser(NameValidator.NO_VALIDATION).setValidateDefaults(false).parse(text);
        var data = new ByteArrayOutputStream();
        new GenericDatumWriter<>(schema).write(value(schema, 0), EncoderFactory.get().directBinaryEncoder(data, null));
        System.out.printf("%x %s %s%n", SchemaNormalization.parsingFingerprint64(schema), HexFormat.of().formatHex(data.toByteArray()), text);
      } catch (RuntimeException refused) {
        left++;
      }
    }
  }
}
