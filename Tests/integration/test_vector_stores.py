"""Memory and RAG on real servers: PostgreSQL with pgvector, Chroma, and an embedding model on llama.cpp."""

import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import httpx

from memory_support import MemoryCase
from postgres_support import install_postgres
from support import wait_until

# isort: split
import real_model

GUIDES = Path(__file__).resolve().parents[2] / "docs/guides"


class RealServers(MemoryCase):
    def postgres(self, password=None):
        """Starts a server, and returns its URL."""
        if not shutil.which("micromamba"):
            self.skipTest("pgvector is installed with micromamba, which is not in PATH")
        programs = real_model.cached("pgvector-0.8.1", install_postgres) / "bin"
        data, port = self.enterContext(tempfile.TemporaryDirectory()), real_model.free_port()
        # PostgreSQL refuses to run as root. In a user namespace it has another id, and can still read the cache.
        user = ["unshare", "--user", "--map-user=1000", "--map-group=1000"] if os.geteuid() == 0 else []
        initialize = [*user, programs / "initdb", "--no-sync", "--encoding=UTF8", "--username=test", data]
        if password:
            (file := self.mesh.folder / "password").write_text(password)
            initialize += ["--auth=scram-sha-256", f"--pwfile={file}"]
        subprocess.run(initialize, check=True, capture_output=True)
        server = subprocess.Popen(
            [*user, programs / "postgres", "-D", data, "-h", "127.0.0.1", "-p", str(port), "-k", data],
            stderr=subprocess.DEVNULL,
        )
        self.addCleanup(server.wait)
        self.addCleanup(server.terminate)
        ready = [programs / "pg_isready", "--quiet", "--host=127.0.0.1", f"--port={port}", "--username=test"]
        wait_until("PostgreSQL is ready", lambda: subprocess.run(ready, check=False).returncode == 0, 120, poll=0.3)
        return f"postgresql://test@127.0.0.1:{port}/postgres"

    def test_postgres(self):
        url = self.postgres()
        self.check_vector_store({"backend": "pgvector", "dsn": url, "collection": "notes"})
        self.check_filters({"backend": "pgvector", "dsn": url, "collection": "filtered"})
        config = {"connection_string": url, "max_rows": 2}
        agent = self.agent_with({"name": "sql_query", "type": "builtin", "config": config, "timeout": 5})
        result = self.use(
            agent, "sql_query", query="SELECT generate_series(1, 9999999) AS n, $1::text AS t", params=["a"]
        )
        self.assertEqual(json.loads(result), {"columns": ["n", "t"], "rows": [[1, "a"], [2, "a"]], "truncated": True})
        self.assertIn("read-only transaction", self.use(agent, "sql_query", query="DELETE FROM notes"))
        self.assertIn("multiple commands", self.use(agent, "sql_query", query="COMMIT; DELETE FROM notes"))
        self.assertIn("did not finish within", self.use(agent, "sql_query", query="SELECT pg_sleep(60)"))

    def test_postgres_takes_a_stored_secret_as_its_password(self):
        password = "Pw-of-the-database-77"
        port = httpx.URL(self.postgres(password)).port
        self.request("PUT", "/v1/secrets/db", {"value": password, "hosts": [f"127.0.0.1:{port}"]})
        connection = {"host": "127.0.0.1", "port": port, "database": "postgres", "user": "test"}

        def tool(**change):
            config = {"connection": {**connection, "password": "${secret:db}", **change}}
            return {"name": "sql_query", "type": "builtin", "config": config}

        agent = self.agent_with(tool())
        self.assertEqual(json.loads(self.use(agent, "sql_query", query="SELECT 1"))["rows"], [[1]])
        for change, status in ({"host": "localhost"}, 409), ({"database": "hostaddr=127.0.0.1"}, 400):
            refused = json.loads(self.definition("refused", self.model(["a"]), tools=[tool(**change)]))
            self.request("POST", "/v1/definitions", refused, status=status)
        self.request("DELETE", "/v1/secrets/db")
        run = self.ask(agent, json.dumps(["sql_query", {"query": "SELECT 1"}]), status="failed")
        self.assertEqual(run["error"]["code"], "secret_unavailable")

    def test_chroma(self):
        program = real_model.python_with("chromadb-1.5.9", "chromadb==1.5.9").with_name("chroma")
        data, port = self.enterContext(tempfile.TemporaryDirectory()), real_model.free_port()
        command = [str(program), "run", "--path", data, "--host", "127.0.0.1", "--port", str(port)]
        self.enterContext(real_model.server_process(command, port, "/api/v2/heartbeat", ANONYMIZED_TELEMETRY="False"))
        self.check_vector_store({"backend": "chroma", "host": "127.0.0.1", "port": port, "collection": "notes"})
        self.check_filters({"backend": "chroma", "host": "127.0.0.1", "port": port, "collection": "filtered"})

        url = f"http://127.0.0.1:{port}"
        with httpx.Client(base_url=f"{url}/api/v2", trust_env=False) as chroma:
            chroma.post("/tenants", json={"name": "acme"}).raise_for_status()
            chroma.post("/tenants/acme/databases", json={"name": "shop"}).raise_for_status()
            self.check_vector_store({"backend": "chroma", "url": url, "tenant": "acme", "database": "shop"})
            self.assertEqual(chroma.get("/tenants/acme/databases/shop/collections_count").json(), 1)

    def test_a_real_embedding_model_finds_a_passage_and_recalls_a_fact(self):
        program = real_model.find_llama_server() or self.skipTest("there is neither llama-server nor a conda client")
        port, file = real_model.free_port(), real_model.model_file(real_model.EMBEDDINGS)
        flags = f"--embeddings --threads 1 --host 127.0.0.1 --port {port}".split()
        self.enterContext(real_model.server_process([program, "--model", str(file), *flags], port, "/health"))
        embeddings = {"provider": "llamacpp", "endpoint": f"http://127.0.0.1:{port}"}

        name = self.pipeline(embeddings=embeddings, retrieval={"top_k": 1})
        self.assertEqual(self.node.command("rag", "ingest", name, str(GUIDES), timeout=900).returncode, 0)
        agent = self.agent_with({"name": "docs", "type": "rag", "pipeline": name})
        [passage] = json.loads(self.use(agent, "docs", query="How do I replace the encryption key of a cluster?"))
        self.assertEqual(passage["source"], str(GUIDES / "security.md"), passage)
        self.assertRegex(passage["content"].lower(), "rotat|keyring|primary key")

        model = self.model(["Noted."])
        semantic = {"embeddings": embeddings, "similarity_threshold": 0.4, "max_results": 1, "scope": "agent"}
        agent = self.agent(model, memory={"semantic": semantic})
        for fact in ["I live in Lisbon.", "My dog is called Biscuit.", "I work night shifts."]:
            self.ask(agent, fact, session="monday")
        self.ask(agent, "What is the name of my pet?", session="friday")
        self.assertIn("Biscuit", model.requests[-1].recalled)
