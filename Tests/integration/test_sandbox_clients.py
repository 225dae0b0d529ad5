"""Package managers and runtimes work unchanged through a sandbox's proxy, over HTTP and HTTPS."""

import hashlib
import json
import shutil
import tempfile
import unittest
from pathlib import Path
from types import SimpleNamespace

from deployment_support import conda_program, require_sandbox
from git_server import self_signed
from proxy_support import AUTHORIZED, TOKEN, ProxyCase, networked
from sandbox_support import obey, rounds, shell
from site_server import Site, python_index, tarred, zipped

ANSWER = "the answer is 42"
JAVA = """import java.net.*; import java.net.http.*;
class Get { public static void main(String[] urls) throws Exception {
    var url = URI.create(urls[0]);
    url.toURL().openStream().transferTo(System.out);
    var request = HttpRequest.newBuilder(url).POST(HttpRequest.BodyPublishers.ofString("sent")).build();
    System.out.print(HttpClient.newHttpClient().send(request, HttpResponse.BodyHandlers.ofString()).body());
} }"""


def require(**packages):
    require_sandbox(**{f"/usr/bin/{program}": package for program, package in packages.items()})


class Clients(ProxyCase):
    def check(self, site, code, *rules, expected=ANSWER, **config):
        said = self.sh(f"set -e; mkdir /tmp/p; cd /tmp/p; u={site.url}\n{code}", {"url": site.url}, *rules, **config)
        self.assertIn(expected, said)
        self.assertNotRegex(said, "was refused|has failed|broken off|exit status")

    def test_pip_and_uv(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        folder.chmod(0o755)
        uv = shutil.copy(conda_program("uv", "0.12.21", "uv"), folder)
        for site in self.sites(python_index()):
            for pip in "python3 -m pip", f"{uv} pip":
                self.check(site, f"{pip} install -i $u/simple --target . answer; python3 -m answer", read=[str(folder)])

    def test_npm_with_a_scoped_package_and_fetch(self):
        require(node="nodejs", npm="npm")
        package = {"name": "@shop/answer", "version": "1.0.0"}
        script = "fetch(process.argv[1]).then((response) => response.text()).then(console.log)"
        archive = tarred({"package/package.json": json.dumps(package), "package/index.js": script})
        for site in self.sites({"/answer.tgz": archive, "/text": ANSWER}):
            versions = {"1.0.0": {**package, "dist": {"tarball": f"{site.url}/answer.tgz"}}}
            site.pages["/@shop%2fanswer"] = json.dumps({"name": package["name"], "versions": versions})
            self.check(site, "npm install --registry $u @shop/answer; node -e 'require(\"@shop/answer\")' $u/text")

    def test_go(self):
        require(go="golang-go")
        module = "shop.test/answer"
        pages = {
            f"/{module}/@v/v1.0.0.info": '{"Version": "v1.0.0"}',
            f"/{module}/@v/v1.0.0.mod": f"module {module}",
            f"/{module}/@v/v1.0.0.zip": zipped(
                {f"{module}@v1.0.0/a.go": f'package main\nfunc main() {{ print("{ANSWER}") }}'}
            ),
            f"/{module}/@v/list": "v1.0.0",
        }
        for site in self.sites(pages):
            self.check(site, f"go run {module}@v1.0.0", environment={"GOPROXY": site.url, "GOSUMDB": "off"})

    def test_cargo(self):
        require(cargo="cargo")
        manifest = '[package]\nname = "answer"\nversion = "1.0.0"'
        source = f'fn main() {{ println!("{ANSWER}") }}'
        crate = tarred({"answer-1.0.0/Cargo.toml": manifest, "answer-1.0.0/src/main.rs": source})
        entry = {
            "name": "answer",
            "vers": "1.0.0",
            "deps": [],
            "features": {},
            "cksum": hashlib.sha256(crate).hexdigest(),
        }
        for site in self.sites({"/answer/1.0.0/download": crate}):
            _, index = self.repository({"config.json": json.dumps({"dl": site.url}), "an/sw/answer": json.dumps(entry)})
            self.check(site, f"cargo install --index {index} --root . answer; bin/answer", {"url": index})

    def test_java_and_maven(self):
        require(javac="default-jdk-headless", mvn="maven")
        parent = "<groupId>shop</groupId><artifactId>parent</artifactId><version>1</version>"
        project = "<project><modelVersion>4.0.0</modelVersion>{}<packaging>pom</packaging></project>"
        for site in self.sites({"/text": ANSWER, "/shop/parent/1/parent-1.pom": project.format(parent)}):
            writes = {"url": f"{site.url}/text", "write": True}
            self.check(site, f"echo '{JAVA}' >Get.java; java Get.java $u/text", writes, expected=2 * ANSWER)
            self.assertEqual(site.requests[-1].body, b"sent")
            central = f"<repositories><repository><id>central</id><url>{site.url}</url></repository></repositories>"
            child = project.format(f"<parent>{parent}</parent><artifactId>child</artifactId>{central}")
            self.check(site, f"echo '{child}' >pom.xml; mvn --batch-mode validate", expected="BUILD SUCCESS")


class PrivateNames(ProxyCase):
    """For this node, inner.test and the names below it are those of 127.0.0.1."""

    @classmethod
    def create_node(cls, environment):
        require_sandbox()
        (hosts := cls.mesh.folder / "hosts").write_text("127.0.0.1 localhost inner.test a.inner.test b.a.inner.test\n")
        cls.tls, certificate = self_signed(cls.mesh.folder, "DNS:*.inner.test,IP:127.0.0.1")
        environment["SSL_CERT_FILE"] = str(certificate)
        prefix = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(hosts)]
        return super().create_node(environment, host=SimpleNamespace(prefix=prefix, address=cls.mesh.address))

    def test_a_wildcard_covers_one_label_and_an_address_covers_no_name(self):
        site = self.enterContext(Site({"*": "ok"}, self.tls))
        urls = [f"https://{host}:{site.server_port}" for host in ("a.inner.test", "b.a.inner.test", "inner.test")]
        said = self.sh("curl -sf " + " ".join(urls), *({"url": url} for url in urls))
        self.assertEqual(said.count("among its alternative names"), 2, said)
        self.assertEqual(["https://" + each.headers["Host"] for each in site.requests], urls[:1])

    def test_a_team_reaches_a_private_name_only_if_the_meshs_admin_says_so(self):
        site, key = self.site({"*": TOKEN}, is_secure=False), self.key("admin", namespace="red")
        url = f"http://inner.test:{site.server_port}"
        self.fetch(key, "PUT", "/v1/secrets/token", {"value": TOKEN, "hosts": [url]})

        def result(applier, **fields):
            spec = self.agent_spec(self.model(obey), tools=[networked({"url": url, "headers": AUTHORIZED, **fields})])
            self.apply_as(applier, "Agent", "coder", spec, **({} if applier else {"namespace": "red"}))
            return json.loads(self.run_as(key, "coder", rounds(shell(f"curl -sf {url}")))["output"])[0]

        self.assertIn("inner.test has no public address", result(key))
        self.assertEqual(site.seen, [])
        for applier in None, key:
            self.assertEqual(result(applier, private=True), "[redacted]")
        self.sh(f"curl -s {url}", {"url": url})
        self.assertEqual([each.headers["Authorization"] for each in site.requests], [*[f"Bearer {TOKEN}"] * 2, None])


if __name__ == "__main__":
    unittest.main()
