import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Parameter;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.ApiResponse;
import org.openapitools.client.model.Problem;

/** Calls any operation of a generated Java client. `Driver` in generators.py has the protocol. */
public final class Driver {
  private static final ApiClient CLIENT = new ApiClient();
  private static final ObjectMapper MAPPER = CLIENT.getObjectMapper();

  private Driver() {}

  /** Removes the differences between a name in the document and its name in Java. */
  private static String plain(String name) {
    return name.replaceAll("[_-]", "").toLowerCase(Locale.ROOT);
  }

  /** Finds the form of an operation that also returns the status, and takes no extra headers. */
  private static Method operation(Class<?> service, String name) {
    return Arrays.stream(service.getMethods())
        .filter(method -> plain(method.getName()).equals(plain(name + "WithHttpInfo")))
        .filter(method -> !List.of(method.getParameterTypes()).contains(Map.class))
        .findFirst()
        .orElseThrow();
  }

  private static Object[] arguments(Method method, JsonNode call) {
    Map<String, JsonNode> named = new HashMap<>();
    for (Map.Entry<String, JsonNode> given : call.get("parameters").properties()) {
      named.put(plain(given.getKey()), given.getValue());
    }
    List<Object> arguments = new ArrayList<>();
    for (Parameter parameter : method.getParameters()) {
      JsonNode value = named.remove(plain(parameter.getName()));
      if (arguments.size() < call.get("path").size()) {
        value = call.get("path").get(arguments.size());
      } else if (value == null && parameter.getType().getName().contains(".model.")) {
        value = parameter.getType().isEnum() ? null : call.get("body");
      }
      JavaType type = MAPPER.constructType(parameter.getParameterizedType());
      arguments.add(MAPPER.convertValue(value, type));
    }
    if (!named.isEmpty()) {
      throw new IllegalArgumentException("the call lacks " + named.keySet());
    }
    return arguments.toArray();
  }

  private static Map<String, Object> execute(JsonNode call) throws Exception {
    String tag = call.get("tag").asText();
    String name = tag.substring(0, 1).toUpperCase(Locale.ROOT) + tag.substring(1) + "Api";
    Class<?> service = Class.forName("org.openapitools.client.api." + name);
    CLIENT.updateBaseUri(call.get("url").asText());
    Object api = service.getConstructor(ApiClient.class).newInstance(CLIENT);
    Method method = operation(service, call.get("operation").asText());
    try {
      ApiResponse<?> response = (ApiResponse<?>) method.invoke(api, arguments(method, call));
      return Map.of("status", response.getStatusCode(), "answer", response.getData());
    } catch (InvocationTargetException thrown) {
      if (thrown.getCause() instanceof ApiException refusal && refusal.getCode() >= 400) {
        Problem problem = MAPPER.readValue(refusal.getResponseBody(), Problem.class);
        return Map.of("status", refusal.getCode(), "answer", problem);
      }
      return Map.of("error", thrown.getCause().toString());
    }
  }

  public static void main(String[] unused) throws Exception {
    BufferedReader calls =
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    PrintStream replies = new PrintStream(System.out, true, StandardCharsets.UTF_8);
    for (String line = calls.readLine(); line != null; line = calls.readLine()) {
      Map<String, Object> reply;
      try {
        reply = execute(MAPPER.readTree(line));
      } catch (Exception failure) {
        reply = Map.of("error", failure.toString());
      }
      replies.println(MAPPER.writeValueAsString(reply));
    }
  }
}
