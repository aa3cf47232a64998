// Sells an order with the models and the serializer of a Kotlin client. The JDK sends the requests.
// Usage: SellKt URL TENANT

import java.net.URI
import java.net.http.HttpClient
import java.net.http.HttpRequest
import java.net.http.HttpResponse
import java.time.OffsetDateTime
import org.openapitools.client.infrastructure.Serializer
import org.openapitools.client.models.*

class Shop(private val url: String, private val tenant: String) {
    private val http = HttpClient.newHttpClient()

    fun <T> call(method: String, path: String, body: Any, answer: Class<T>): T {
        val sent = Serializer.gson.toJson(body)
        val request = HttpRequest.newBuilder(URI.create(url + path))
            .method(method, HttpRequest.BodyPublishers.ofString(sent))
            .header("Content-Type", "application/json")
            .header("Holdfast-Tenant", tenant)
            .header("Idempotency-Key", path)
            .build()
        val response = http.send(request, HttpResponse.BodyHandlers.ofString())
        check(response.statusCode() < 300) { "$sent was refused: ${response.body()}" }
        return Serializer.gson.fromJson(response.body(), answer)
    }
}

fun main(args: Array<String>) {
    val shop = Shop(url = args[0], tenant = args[1])
    val sale = SaleWindow(opensAt = OffsetDateTime.parse("2020-01-01T00:00:00Z"))
    val rules = PutItem(total = 3, sale = sale, hold = HoldRules(maxExtends = 7))
    val item = shop.call("PUT", "/v1/items/gig", rules, Item::class.java)

    val basket = PlaceOrder(buyer = "ann", lines = listOf(OrderLine(item = "gig", quantity = 2)))
    val held = shop.call("POST", "/v1/orders", basket, Hold::class.java)
    val sold = shop.call("POST", "/v1/orders/${held.id}/confirm", ConfirmHold(), Hold::class.java)

    println(item.sale?.opensAt?.year)
    println(item.hold.maxExtends)
    println(sold.state)
}
