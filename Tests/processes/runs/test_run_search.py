"""A search for words finds every run that has them, whichever way the index knows the run."""

import json
from urllib.parse import urlencode

from agent_support import API_KEY, AgentCase, is_chunk, read_until
from scripted import Status


class Search(AgentCase):
    def found(self, words, **filters):
        return [run["id"] for run in self.get(f"/v1/runs?{urlencode({'q': words, **filters})}")["runs"]]

    def test_words_of_an_input_are_found_in_any_case_and_script(self):
        agent = self.agent(self.model(["fine"]))
        samples = [
            ("Invoice INV-2041 is late", ["inv-2041", "LATE invoice", "voic", "20"]),
            ('line one\nsecond "quoted" C:\\temp\\new a/b/c', ["second", '"quoted"', "c:\\temp\\new", "a/b/c"]),
            ("ÄRGER in München, ЩИЦ 注文番号 🚲", ["ärger", "MÜNCHEN", "щиц", "文番", "🚲"]),
            ("Cre\u0300me \u1112\u1161\u11ab brûlée", ["CRÈME", "한", "bru\u0302le\u0301e"]),
            ({"Basket": [{"sku": 778899, "gift": True}]}, ["basket", "778899", "true"]),
            ("long " * 4000 + "zebra", ["zebra"]),
            ("blob " * 20_000 + "okapi", ["okapi"]),
        ]
        runs = [self.ask(agent, sample)["id"] for sample, _ in samples]
        for run, (_, queries) in zip(runs, samples, strict=True):
            for words in queries:
                self.assertEqual(self.found(words, agent=agent), [run], words)
        self.assertEqual(self.found("invoice zebra"), [])
        self.assertEqual(self.found("fine", agent=agent), runs[::-1])

    def test_escapes_in_the_request_hide_no_word(self):
        agent = self.agent(self.model(["fine"]))
        body = r'{"input": "\u0057ombat and\/or\tnumbat"}'
        run = self.node.request("POST", f"/v1/agents/{agent}/run", body, {"Content-Type": "application/json"}).json
        self.assertEqual(self.found("wombat and/or numbat"), [run["id"]], json.dumps(run))

    def test_a_secret_that_a_run_hides_is_not_found(self):
        agent = self.agent(self.model(["fine"]), primary={"api_key_env": "MODEL_KEY"})
        run = self.ask(agent, f"quokka {API_KEY}")
        self.assertEqual((run["input"], self.found("quokka")), ("quokka [redacted]", [run["id"]]))
        self.assertEqual(self.found(f"quokka {API_KEY[:12]}"), [])

    def test_trials_are_listed_alone_or_left_out(self):
        agent = self.agent(self.model(["fine"]))
        real, trial = self.ask(agent)["id"], self.ask(agent, labels={"meshnode/trial": "eval"})["id"]
        for words in ("", "hello"):
            found = [self.found(words, agent=agent, trial=each) for each in ("", "true", "false")]
            self.assertEqual(found, [[trial, real], [trial], [real]])
        self.assertEqual(self.request("POST", f"/v1/runs/delete?agent={agent}&trial=true")["count"], 1)
        self.assertEqual(self.found("", agent=agent), [real])

    def test_outputs_errors_and_open_runs_are_searched(self):
        replies = ["A ", "Pelican"], ["huge " * 20_000, "heron"], [Status(400, "Toucan")], ["Puffin", self.gate()]
        agent = self.agent(self.model(*replies))
        short, large = self.ask(agent, labels={"kind": "bird"})["id"], self.ask(agent)["id"]
        failed, running = self.ask(agent, status="failed", session="s")["id"], self.start(agent, "walrus")
        read_until(self.events(running), is_chunk("Puffin"))
        self.assertEqual(self.found("walrus"), [running])
        self.assertEqual(self.found("walrus", status="running"), [running])
        self.cancel(running)
        for word, run in {"pelican": short, "heron": large, "toucan": failed, "puffin": running}.items():
            self.assertEqual(self.found(f"{word} {'walrus' if run == running else 'hello'}"), [run], word)
        self.assertEqual(self.found("hello", label="kind=bird"), [short])
        self.assertEqual(self.found("hello", status="failed"), [failed])
        self.assertEqual(self.found("toucan", session="s"), [failed])
        self.assertEqual(self.request("POST", "/v1/runs/delete?q=pelican")["count"], 1)
        self.assertEqual(self.found("pelican"), [])
