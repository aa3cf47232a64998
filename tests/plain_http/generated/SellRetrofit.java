import com.fasterxml.jackson.databind.ObjectMapper;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.OffsetDateTime;
import org.openapitools.client.JSON;
import org.openapitools.client.model.*;

/**
 * Sells an order with the models and the mapper of a retrofit2 client. The JDK sends the requests.
 * Usage: SellRetrofit URL TENANT
 */
public class SellRetrofit {
  private final ObjectMapper mapper = new JSON().getMapper();
  private final HttpClient http = HttpClient.newHttpClient();
  private final String url;
  private final String tenant;

  private SellRetrofit(String url, String tenant) {
    this.url = url;
    this.tenant = tenant;
  }

  public static void main(String[] args) throws Exception {
    new SellRetrofit(args[0], args[1]).sell();
  }

  private void sell() throws Exception {
    SaleWindow sale = new SaleWindow().opensAt(OffsetDateTime.parse("2020-01-01T00:00:00Z"));
    PutItem rules = new PutItem().total(3L).sale(sale).hold(new HoldRules().maxExtends(7));
    Item item = call("PUT", "/v1/items/gig", rules, Item.class);

    OrderLine line = new OrderLine().item("gig").quantity(2L);
    PlaceOrder basket = new PlaceOrder().buyer("ann").addLinesItem(line);
    Hold order = call("POST", "/v1/orders", basket, Hold.class);
    order = call("POST", "/v1/orders/" + order.getId() + "/confirm", new ConfirmHold(), Hold.class);

    System.out.println(item.getSale().getOpensAt().getYear());
    System.out.println(item.getHold().getMaxExtends());
    System.out.println(order.getState());
  }

  private <T> T call(String method, String path, Object body, Class<T> answer) throws Exception {
    String sent = mapper.writeValueAsString(body);
    HttpRequest request =
        HttpRequest.newBuilder(URI.create(url + path))
            .method(method, HttpRequest.BodyPublishers.ofString(sent))
            .header("Content-Type", "application/json")
            .header("Holdfast-Tenant", tenant)
            .header("Idempotency-Key", path)
            .build();
    HttpResponse<String> response = http.send(request, HttpResponse.BodyHandlers.ofString());
    if (response.statusCode() >= 300) {
      throw new IllegalStateException(sent + " was refused: " + response.body());
    }
    return mapper.readValue(response.body(), answer);
  }
}
