package io.bosingak.tests;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import io.bosingak.Bosingak;
import io.bosingak.json.Json;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/** An HTTP proxy in front of the shared node. It records requests, and its rule can change what happens to them. */
final class Proxy implements AutoCloseable {
    /** A request, with its path below the namespace. */
    record Call(String path, String body, Node node) {
        Reply forward() throws Exception {
            return node.send(body);
        }
    }

    interface Node {
        Reply send(String body) throws Exception;
    }

    record Reply(int status, String body) {
        String contentType() {
            return body.startsWith("<") ? "text/html" : status < 300 ? "application/json" : "application/problem+json";
        }

        static Reply problem(int status, String reason) {
            return new Reply(status, Json.write(Map.of("status", status, "reason", reason, "detail", "injected")));
        }
    }

    interface Rule {
        /** Returns the reply, or null to close the connection without one. */
        Reply apply(Call call) throws Exception;
    }

    private static final HttpClient HTTP =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    private final List<Call> calls = new CopyOnWriteArrayList<>();
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final HttpServer server;

    Proxy(Rule rule) throws IOException {
        System.setProperty("sun.net.httpserver.nodelay", "true");
        server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 200);
        server.setExecutor(threads);
        server.createContext("/", exchange -> {
            try (exchange) {
                String body = new String(exchange.getRequestBody().readAllBytes(), UTF_8);
                String path = exchange.getRequestURI().getPath().replaceFirst("/v1/namespaces/[^/]+/", "");
                Call call = new Call(path, body, sent -> forward(exchange, sent));
                calls.add(call);
                Reply reply = rule.apply(call);
                if (reply != null) {
                    byte[] bytes = reply.body().getBytes(UTF_8);
                    exchange.getResponseHeaders().add("Content-Type", reply.contentType());
                    exchange.sendResponseHeaders(reply.status(), bytes.length);
                    exchange.getResponseBody().write(bytes);
                }
            } catch (Exception e) {
                throw new IOException(e);
            }
        });
        server.start();
    }

    String address() {
        return "127.0.0.1:" + server.getAddress().getPort();
    }

    Bosingak client() {
        return Support.builder().addresses(address()).build();
    }

    List<Call> calls(String path) {
        return calls.stream().filter(call -> call.path().equals(path)).toList();
    }

    @Override
    public void close() {
        server.stop(0);
        threads.shutdownNow();
    }

    private static Reply forward(HttpExchange exchange, String body) throws IOException, InterruptedException {
        HttpRequest request = HttpRequest.newBuilder(
                        URI.create("http://" + Support.NODE.addresses().get(0) + exchange.getRequestURI()))
                .method(exchange.getRequestMethod(), HttpRequest.BodyPublishers.ofString(body))
                .header("Content-Type", "application/json")
                .build();
        HttpResponse<String> response = HTTP.send(request, HttpResponse.BodyHandlers.ofString());
        return new Reply(response.statusCode(), response.body());
    }
}
