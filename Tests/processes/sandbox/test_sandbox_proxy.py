"""Real clients work through a sandbox's proxy, which streams, keeps its limits and sends no write twice."""

import base64
import json
import random
import unittest
from pathlib import Path

from git_server import self_signed
from proxy_support import AUTHORIZED, TOKEN, ProxyCase, networked
from sandbox_support import python, rounds, shell
from service_mocks import Service, completion
from site_server import Site, python_index
from support import PATIENCE, wait_until

# isort: split
from scripted import Status


def raw(data):
    """A page that sends these bytes, and closes the connection."""

    def answer(handler):
        handler.wfile.write(data)
        handler.close_connection = True

    return answer


class Clients(ProxyCase):
    def test_git_clones_and_pushes_only_its_branches(self):
        name, url = self.repository()
        before = self.git.refs(name)
        self.store_token(self.git.url)
        # Beyond 1 MiB git probes first and sends chunks, and it compresses a fetch of many branches.
        code = f"""cd /tmp; git clone -q --depth 1 {url} shop; cd shop
            head -c 3M /dev/urandom >large; git add .; git commit -qm Fix; git tag v1
            for to in HEAD:agent/fix HEAD:main v1 :agent/fix; do git push -q origin $to 2>>../log; echo -n "$? "; done
            for group in a b; do
                for n in $(seq 15); do git commit -qm $n --allow-empty; git branch agent/$group$n; done
                git push -q origin "refs/heads/agent/$group*"
            done
            git clone -q -b agent/fix {url} ../again && cmp large ../again/large && echo same || cat ../log"""
        said = self.sh(code, {"url": url, "push": "agent/*", "headers": AUTHORIZED})
        self.assertIn("0 1 1 1 same", said)
        after = self.git.refs(name)
        for part in (
            f"agent/fix at {after['refs/heads/agent/fix'][:12]}",
            'push: "main"',
            "would delete",
        ):
            self.assertIn(part, said)
        self.assertEqual({ref: commit for ref, commit in after.items() if "/agent/" not in ref}, before)
        self.assertEqual((len(self.git.pushes), said.count("answered with 200")), (3, 3))
        self.assertIn(b"0000", [each.body for each in self.git.requests])
        self.assertIn("gzip", [each.headers["Content-Encoding"] for each in self.git.requests])
        self.assertEqual({each.headers["Authorization"] for each in self.git.requests}, {f"Bearer {TOKEN}"})

    def test_names_in_a_rules_path_are_no_secrets_but_a_long_id_is(self):
        site, path, id = self.site(), "/acme2024corp/survey2024-data", "9fQ2x71LmZ04pRw8Kd3Vb6Yn"
        rules = {"url": site.url + path}, {"url": f"{site.url}/hooks/{id}"}
        said = self.sh(f"curl -sS {site.url}{path}/a; echo; echo {path} {id}", *rules)
        self.assertEqual((said, site.seen), (f"ok\n{path} [redacted]", [f"GET {path}/a"]))

    def test_pip_installs_from_the_admins_mirror(self):
        index = self.site(python_index()).url + "/simple"
        code = "cd /tmp; python3 -m pip install -q --target . answer && python3 -m answer"
        self.assertEqual(self.sh(code, {"url": index}, environment={"PIP_INDEX_URL": index}), "the answer is 42")

    def test_each_call_has_its_own_authority_which_strict_clients_accept(self):
        url = self.site().url
        code = f"""if True:
            import os, ssl, urllib.request
            context = ssl.create_default_context()
            context.verify_flags |= ssl.VERIFY_X509_STRICT
            print(urllib.request.urlopen("{url}", context=context).read().decode())
            os.system("env -i curl -sS {url}; cat $SSL_CERT_FILE")"""
        first, second = self.results(self.coder(networked({"url": url})), python(code), python(code))
        self.assertRegex(first, r"^ok\nok-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----$")
        self.assertNotEqual(first, second)

    def test_an_exec_tool_has_a_network_too(self):
        url = self.site().url
        tool = {"name": "get", "type": "exec", "command": ["curl", "-s", url], "sandbox": {"network": [{"url": url}]}}
        self.assertEqual(self.result(["get", {}], tool), "ok")

    def test_bodies_keep_their_bytes_and_a_truncated_one_fails(self):
        chunked = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n"
        data = random.Random(1).randbytes(3 << 20)
        pages = {
            "/chunks": raw(b"HTTP/1.1 103 Early Hints\r\n\r\n" + chunked + b"1\r\nc\r\n0\r\n\r\n"),
            "/closed": raw(b"HTTP/1.0 200 OK\r\n\r\ndef"),
            "/empty": raw(b"HTTP/1.1 204 No Content\r\n\r\n"),
            "/cut": raw(chunked),
            "/large": data,
            "/early": lambda handler: (handler.send_head(413, {}, 0), handler.read_body()),
        }
        for site in self.sites(pages):
            site.unread.add("/early")
            code = f"""u={site.url}; cd /tmp; curl -sS $u/{{chunks,empty,closed}}; curl -sS0 $u/chunks
                curl -s $u/cut; echo " $?"; curl -sSO $u/large; curl -sT large -w '%{{http_code}}' $u/early
                curl -sST large --expect100-timeout 900 $u/a; curl -sST - $u/b <large"""
            self.assertIn("abcdefabcab 18\n413", self.sh(code, {"url": site.url, "write": True}))
            self.assertEqual([each.body == data for each in site.requests[-2:]], [True, True])

    def test_reads_share_a_connection_and_only_they_are_sent_again(self):
        site = self.site({"*": "ok", "/drop": raw(b"")})
        code = f"u={site.url}; curl -sf $u/{{a,b,drop}}; curl -sf $u/c --next -sf -d x $u/drop"
        said = self.sh(code, {"url": site.url, "write": True})
        self.assertEqual(site.seen, ["GET /a", "GET /b", "GET /drop", "GET /drop", "GET /c", "POST /drop"])
        self.assertEqual([site.peers.index(peer) for peer in site.peers], [0, 0, 0, 3, 4, 5])
        self.assertIn(f"POST {site.url}/drop: outcome unknown", said)

    def test_a_push_whose_report_breaks_off_has_an_unknown_outcome(self):
        site = self.site({"*": raw(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")})
        body = f"0062{'1' * 40} {'2' * 40} refs/heads/a0000"
        said = self.sh(f"curl -sf -d '{body}' {site.url}/git-receive-pack", {"url": site.url, "push": "a"})
        self.assertIn(f"push of a at {'2' * 12} to {site.url}: outcome unknown", said)

    def test_the_node_does_not_collect_what_follows_an_unanswered_request(self):
        gate = self.gate()
        site = self.site({"*": lambda _: gate.wait()}, is_secure=False)
        code = rf"""if True:
            import socket
            for headers in b"", b"Connection: Upgrade\r\nUpgrade: h2c\r\n":
                connection = socket.create_connection(("localhost", {site.server_port}), timeout=2)
                connection.sendall(b"GET / HTTP/1.1\r\nHost: {site.host}\r\n" + headers + b"\r\n")
                try:
                    for _ in range(1024):
                        connection.sendall(bytes(1 << 16))
                except OSError:
                    print("stalled")"""
        self.assertEqual(self.result(python(code), networked({"url": site.url})), "stalled\nstalled")

    def test_a_write_to_an_unverified_server_is_no_write(self):
        (folder := self.mesh.folder / "untrusted").mkdir()
        site = self.enterContext(Site({}, self_signed(folder)[0]))
        said = self.sh(f"curl -sf -d x {site.url}", {"url": site.url, "write": True})
        self.assertIn("certificate is expired or not trusted", said)
        self.assertNotIn("network writes", said)
        self.assertEqual(site.seen, [])

    def test_writes_and_connections_have_limits(self):
        site = self.site(is_secure=False)
        rule = {"url": site.url, "write": True}
        self.assertIn(
            "at most 100 writes", self.sh(f"curl -sfZ --parallel-max 10 -d x '{site.url}/[1-103]' 2>/dev/null", rule)
        )
        self.assertEqual(len(site.requests), 100)
        code = f"""if True:
            import socket
            held = [socket.create_connection(("localhost", {site.server_port})) for _ in range(129)]
            held[-1].recv(1)"""
        self.assertRegex(self.result(python(code), networked(rule)), r"a connection was refused: .* \d+ at once")
        self.sh(f"curl -s -H 'Connection: close' '{site.url}/[1-150]'", rule)
        self.assertEqual(len(site.requests), 250)

    def test_a_program_that_does_not_read_holds_up_the_server_and_a_cancel_closes_all(self):
        sent, stalled, closed = [], self.gate(), self.gate()

        def endless(handler):
            handler.send_head(200, {}, 1 << 30)
            handler.connection.settimeout(1)
            try:
                while sum(sent) < 1 << 28:
                    try:
                        sent.append(handler.connection.send(bytes(1 << 20)))
                    except TimeoutError:
                        stalled.set()
            finally:
                closed.set()

        def sockets():
            return sum(path.is_socket() for path in Path(f"/proc/{self.node.process.pid}/fd").iterdir())

        site = self.site({"*": endless}, is_secure=False)
        agent = self.coder(networked({"url": site.url}))
        self.results(agent)
        before = sockets()
        run = self.start(agent, rounds(shell(f"curl -s {site.url} | sleep 200")))
        self.assertTrue(stalled.wait(PATIENCE))
        self.assertLess(sum(sent), 1 << 27)
        self.cancel(run)
        self.assertTrue(closed.wait(PATIENCE))
        # The proxy has seven, and a connection to the model may stay.
        wait_until("the proxy's sockets are closed", lambda: sockets() <= before + 1)


class BehindTheNodesProxy(ProxyCase):
    """Only that proxy knows the names that end in .test. NO_PROXY is empty, so it also answers for the model."""

    @classmethod
    def create_node(cls, environment):
        cls.secure = cls.enterClassContext(Service(lambda _: "secure ", cls.git.tls))
        cls.proxy = cls.enterClassContext(Service(cls.forward))
        url = cls.proxy.url.replace("//", "//ann:word@")
        return super().create_node({**environment, "https_proxy": url, "http_proxy": url, "no_proxy": ""})

    @classmethod
    def forward(cls, request):
        if request.headers["Proxy-Authorization"] != "Basic " + base64.b64encode(b"ann:word").decode():
            return Status(407)
        if request.path.endswith("/chat/completions"):
            last = request.body["messages"][-1]
            if last["role"] == "tool":
                return completion(last["content"])
            call = {"id": "1", "type": "function", "function": {"name": "run_code", "arguments": last["content"]}}
            return {"choices": [{"message": {"tool_calls": [call]}, "finish_reason": "tool_calls"}]}
        return cls.secure if request.method == "CONNECT" else "plain "

    def test_requests_take_it_and_the_servers_name_is_verified(self):
        urls = ["http://mirror.test/a", "http://mirror.test:8080/b", "https://localhost/c", "https://mirror.test/d"]
        agent = self.coder(networked(*({"url": url} for url in urls)))
        said = self.ask(agent, json.dumps(shell("curl -sf " + " ".join(urls))[1]))["output"]
        self.assertRegex(
            said, r"(?s)^plain plain secure .*GET https://mirror.test/d has failed: .* does not have mirror.test"
        )
        seen = [each.path for each in self.proxy.requests if each.method != "POST" and "127." not in each.path]
        self.assertEqual(seen, [*urls[:2], "localhost:443", "mirror.test:443"])
        self.assertEqual(
            [(each.path, each.headers["Proxy-Authorization"]) for each in self.secure.requests], [("/c", None)]
        )


if __name__ == "__main__":
    unittest.main()
