import java.net.URI;
import java.net.http.*;
import java.nio.file.*;

class ShopTest {
    static String address;

    static String request(String method, String path) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(address + "/v1/" + path))
            .header("X-Vault-Token", "root").method(method, HttpRequest.BodyPublishers.noBody()).build();
        return HttpClient.newHttpClient().send(request, HttpResponse.BodyHandlers.ofString()).body();
    }

    public static void main(String[] arguments) throws Exception {
        var file = Files.createTempDirectory("caveau").resolve("vault.json");
        var caveau = new ProcessBuilder("caveau", "server", "-dev", "-dev-control", "-dev-root-token-id=root",
            "-dev-listen-address=127.0.0.1:0", "-dev-no-store-token", "-dev-seed=seed.yaml", "-dev-cluster-json=" + file)
            .redirectOutput(ProcessBuilder.Redirect.DISCARD).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        while (!Files.exists(file)) {
            if (!caveau.isAlive()) throw new IllegalStateException("The server did not start. Its message is above.");
            Thread.sleep(10);
        }
        address = Files.readString(file).split("\"api_address\":\"")[1].split("\"")[0];
        Files.delete(file);
        Files.delete(file.getParent());

        if (!request("GET", "secret/data/shop/db").contains("\"password\":\"hunter2\"")) throw new AssertionError();
        request("POST", "sys/dev/reset");
        caveau.getOutputStream().close();
        caveau.waitFor();
    }
}
