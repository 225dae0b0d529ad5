"""Skills, from their directory to the model and the sandbox, and the environments that a node offers to `run_code`."""

import json
import subprocess
import tempfile
import unittest
from pathlib import Path

from agent_support import NUMBERS
from conversation_support import StrictModel, page, text_of, tool_names
from document_support import PNG, PNG_URL
from sandbox_support import RUN_CODE, python, rounds, shell
from scripted import Call
from support import wait_until
from workspace_support import WORKSPACE, Link, WorkspaceCase, fill, read, write


def skill_file(name, description="Fills in forms.", body="Use a pen."):
    return f"---\nname: {name}\ndescription: {description}\n---\n\n{body}\n"


def skill(name, **more):
    return ["skill", {"name": name, **more}]


SKILLS = {
    "skills/forms/SKILL.md": skill_file("forms"),
    "skills/forms/references/fields.md": "Name first.",
    "skills/forms/scripts/fill.sh": "#!/bin/sh\necho filled >form\n",
    "skills/forms/logo.png": b"\x89PNG\0\xff",
    "skills/forms/.env": "hidden",
    "skills/charts/SKILL.md": skill_file("charts", ">\n  Draws\n  charts.", "Label the axes."),
}


class SkillCase(WorkspaceCase):
    def setUp(self):
        super().setUp()
        self.name = f"skilled{next(NUMBERS)}"

    def project(self, files=SKILLS, model=None, **spec):
        """A directory with these files, and the agent in agent.yaml."""
        spec = {"skills": "./skills", "orchestration": {"max_iterations": 100}, **spec}
        return self.directory({**files, "agent.yaml": self.definition(self.name, model or self.obedient, **spec)})

    def apply(self, path, *flags):
        return self.succeed(self.node.command("apply", "-f", path, *flags))

    def instructions(self, agent=None, name="forms"):
        (said,) = self.results(agent or self.name, skill(name))
        return said


class Using(SkillCase):
    def test_the_model_sees_the_descriptions_and_loads_what_it_needs(self):
        self.apply(self.project(prompts={"system": "Be brief."}) / "agent.yaml")
        files = "references/fields.md", "/skills/forms/references/fields.md", "logo.png", ".env", "../charts/SKILL.md"
        calls = skill("forms"), *(skill("forms", file=file) for file in files), skill("maps")
        loaded, relative, absolute, binary, hidden, outside, unknown = self.results(self.name, calls)
        first = self.obedient.requests[0]
        self.assertRegex(
            first.contents("system")[0], "(?s)^Be brief.*\n- charts: Draws charts.\n- forms: Fills in forms.$"
        )
        self.assertEqual(tool_names(first), ["skill"])
        self.assertNotIn("Use a pen", text_of(first))
        self.assertRegex(loaded, "(?s)Use a pen.*/skills/forms.*: logo.png, references/fields.md, scripts/fill.sh$")
        self.assertEqual((relative, absolute), ("Name first.", "Name first."))
        self.assertRegex(binary, "^Error: .*not text")
        for said in hidden, outside:
            self.assertRegex(said, "^Error: .*no file")
        self.assertRegex(unknown, "^Error: .*charts.*forms")
        self.assertNotIn("Label the axes", text_of(self.obedient.requests[-1]))

    def test_skills_may_lie_in_categories(self):
        files = {
            "office/paper/forms/SKILL.md": skill_file("forms", body="Ask Zoë.").replace("\n", "\r\n").encode("utf-16"),
            "office/paper/forms/fields.md": "Name first.".encode("utf-16"),
            "office/paper/forms/logo.png": PNG,
            "office/paper/forms/sample/SKILL.md": skill_file("sample"),
            "node_modules/package/SKILL.md": skill_file("package"),
            "charts/SKILL.md": skill_file("charts", body="Draw bars."),
            "sales/charts/SKILL.md": skill_file("charts", body="Draw pies."),
        }
        top = self.project({f"skills/{path}": text for path, text in files.items()}, tools=[RUN_CODE, WORKSPACE])
        self.assertEqual(self.apply(top / "agent.yaml").stderr, "")
        place = "/skills/office/paper/forms"
        calls = skill("forms"), skill("charts"), skill("sales/charts"), shell(f"ls {place}/sample")
        calls += skill("forms", file="fields.md"), skill("forms", file=f"{place}/fields.md"), read(f"{place}/fields.md")
        forms, charts, sales, *others = self.results(self.name, (*calls, read(f"{place}/logo.png")))
        catalog = self.obedient.requests[0].contents("system")[0].split("\n- ")[1:]
        self.assertEqual([line.split(":")[0] for line in catalog], ["charts", "forms", "sales/charts"])
        self.assertRegex(forms, f"(?s)Ask Zoë.*{place}, which has: fields.md, logo.png, sample/SKILL.md$")
        self.assertEqual((charts[-5:], sales[-5:]), ("bars.", "pies."))
        self.assertEqual(others[:4], ["SKILL.md", "Name first.", "Name first.", "1\tName first."])
        self.assertIn(PNG_URL, json.dumps(self.obedient.requests[-1].body))

    def test_a_skill_that_is_not_utf8_is_left_out_with_its_line(self):
        files = {
            "skills/a/SKILL.md": skill_file("a", body="Ask Zoë.").encode("cp1252"),
            "skills/b/SKILL.md": skill_file("b"),
        }
        self.assertRegex(
            self.apply(self.project(files) / "agent.yaml").stderr, r"skill a is left out.*line \d is not UTF-8"
        )

    def test_the_model_is_not_offered_a_skill_with_disable_model_invocation(self):
        def flagged(**values):
            return {
                f"skills/{name}/SKILL.md": skill_file(name, f"Ships.\ndisable-model-invocation: {value}", "Ship it.")
                for name, value in values.items()
            }

        top = self.project(flagged(deploy="true", release="'True' # by hand", purge="ture", forms="false"))
        self.assertIn("purge is not offered", self.apply(top / "agent.yaml").stderr)
        *refused, loaded = self.results(self.name, (skill("deploy"), skill("purge", file="SKILL.md"), skill("forms")))
        self.assertNotRegex(json.dumps(self.obedient.requests[0].body["tools"]), "deploy|release|purge")
        self.assertRegex(self.obedient.requests[0].contents("system")[0], r"instructions\.\n- forms: Ships\.$")
        self.assertEqual([said[:7] for said in refused], ["Error: "] * 2)
        self.assertIn("Ship it.", loaded)
        self.assertIn("can load no skill", self.apply(self.project(flagged(deploy="true")) / "agent.yaml").stderr)
        self.assertRegex(self.instructions(name="deploy"), "^Error: .*no skill")

    def test_a_script_runs_in_the_sandbox_and_nothing_changes_a_skill(self):
        top = self.project(tools=[RUN_CODE, WORKSPACE])
        (top / "skills/forms/scripts/fill.sh").chmod(0o755)
        self.apply(top / "agent.yaml")
        path = "/skills/forms/references/fields.md"
        calls = shell("/skills/forms/scripts/fill.sh; cat form"), shell(f"echo x >{path}"), write(path, "x"), read(path)
        ran, program, tool, kept = self.results(self.name, calls)
        self.assertEqual((ran, kept), ("filled\n[written: form]", "1\tName first."))
        self.assertIn("Read-only file system", program)
        self.assertRegex(tool, "^Error: .*only be read")

    def test_a_child_that_shares_the_workspace_does_not_get_its_parents_skills(self):
        child = {"name": "child", "type": "agent", "agent": self.coder(), "workspace": True}
        self.apply(self.project(tools=[RUN_CODE, child]) / "agent.yaml")
        look = shell("ls /skills; touch a")
        own, childs = self.results(self.name, look, ["child", {"query": rounds(look)}])
        self.assertEqual(own, "charts\nforms\n[written: a]")
        self.assertIn("No such file", childs)

    def test_an_open_run_keeps_its_version_through_an_apply_and_a_restart(self):
        top = self.project(tools=[RUN_CODE])
        self.apply(top / "agent.yaml")
        look = shell("tail -1 /skills/forms/SKILL.md")
        held = self.cue(gate := self.gate(), Call(*skill("forms")))
        run = self.start(self.name, rounds(look, held, look), session="s")
        held.wait()
        fill(top, {"skills/forms/SKILL.md": skill_file("forms", "Types forms.", "Use a keyboard.")})
        self.apply(top / "agent.yaml")
        self.assertIn("Use a keyboard.", self.instructions())
        self.restart()
        gate.set()
        for said in json.loads(self.wait_run(run)["output"]):
            self.assertIn("Use a pen.", said)
        self.assertIn("Fills in forms.", self.obedient.requests[-1].contents("system")[0])
        self.assertEqual(self.results(self.name, look, session="s"), ["Use a keyboard."])

    def test_a_loaded_skill_and_the_guidance_survive_a_cut(self):
        reads = [[Call(*read(str(number)))] for number in range(16)]
        model = StrictModel([[Call(*skill("forms"))], *reads, ["Read."]], window=4000)
        self.addCleanup(model.close)
        files = {**SKILLS, "skills/forms/SKILL.md": skill_file("forms", body="Take your time. " * 30 + "Use a pen.")}
        self.apply(self.project(files, model, tools=[WORKSPACE], primary={"context_tokens": 4000}) / "agent.yaml")
        self.put(self.name, {"AGENTS.md": "Use tabs.", **{str(number): page(number, 1800) for number in range(16)}})
        for text in "Read the pages.", "Go on.":
            self.assertEqual(self.ask(self.name, text, session="s")["output"], "Read.")
        self.assertGreater(len(model.summaries), 1)
        self.assertEqual((model.flaws, model.refused), ([], []))
        for request in model.requests[1:]:
            counts = [text_of(request).count(text) for text in ("Use a pen.", "Use tabs.", "Label the axes.")]
            self.assertEqual(counts, [1, 1, 0])

    def test_the_oldest_skill_gives_way_when_the_window_is_full(self):
        names = ["sheets", "letters", "slides", "forms"]

        def reply(request):
            last = request.body["messages"][-1]["content"]
            return [Call(*skill(last))] if last in names else ["Done."]

        body = "Take your time. " * 270
        files = {f"skills/{name}/SKILL.md": skill_file(name, body=f"{body}End of {name}.") for name in names}
        for session, primary in enumerate([{"context_tokens": 4000}, {}]):
            with self.subTest(primary):
                model = StrictModel([reply], window=4000)
                self.addCleanup(model.close)
                self.apply(self.project(files, model, primary=primary) / "agent.yaml")
                runs = []
                for name in [*names, "sheets"]:
                    runs.append(self.ask(self.name, name, session=str(session)))
                    self.assertIn(f"End of {name}.", text_of(model.requests[-1]))
                self.assertIn("the skill 'sheets' no longer fits", json.dumps([run.get("warnings") for run in runs]))
                self.assertIn("End of forms.", text_of(model.requests[-1]))


class Applying(SkillCase):
    def yaml(self, name, skills):
        model = json.dumps(self.agent_spec(self.obedient)["model"])
        return (
            f"apiVersion: meshnode/v1\nkind: Agent\nmetadata: {{name: {name}}}\nspec:\n  model: {model}\n  {skills}\n"
        )

    def test_every_way_to_write_the_path(self):
        top = self.directory({**SKILLS, "my skills": Link("skills"), "s": Link("skills")})
        ways = [
            "../skills",
            "'../my skills' # skills",
            '"../skills/"',
            "\n    ../skills",
            f"{top}/s",
            "../skills/forms",
        ]
        texts = [self.yaml(f"{self.name}.n{number}", f"skills: {way}") for number, way in enumerate(ways)]
        compact = self.definition(
            f"{self.name}.json", self.obedient, prompts={"system": "Zoë's skills"}, skills="skills"
        )
        files = {
            "agents/all.yaml": "---\n".join(texts),
            "dos.yaml": "\ufeff" + self.yaml(f"{self.name}.dos", "skills: s").replace("\n", "\r\n"),
            "a.json": json.dumps(json.loads(compact), ensure_ascii=False),
        }
        for name in files:
            self.apply(fill(top, files) / name)
        for name in "json", "dos", *(f"n{number}" for number in range(len(ways))):
            self.assertIn("Use a pen.", self.instructions(f"{self.name}.{name}"))

    def test_only_a_change_makes_a_new_version_and_a_dry_run_stores_nothing(self):
        top = self.project({"skills/forms/SKILL.md": skill_file("forms", body=self.name)})
        stored = self.get("/v1/artifacts?prefix=skills/")
        self.apply(top / "agent.yaml", "--dry-run")
        self.assertEqual(self.get("/v1/artifacts?prefix=skills/"), stored)
        self.apply(top / "agent.yaml")
        (top / "skills/forms/SKILL.md").touch()
        self.assertIn("unchanged", self.apply(top / "agent.yaml").stdout)
        fill(top, {"skills/forms/more.md": ""})
        self.assertNotIn("unchanged", self.apply(top / "agent.yaml").stdout)

    def test_the_data_of_a_skill_is_not_taken_for_a_definition(self):
        self.apply(
            self.project({**SKILLS, "skills/forms/assets/form.yaml": "kind: letter\n", "skills/forms/a.json": "[]"})
        )
        self.assertIn("assets/form.yaml", self.instructions())

    def test_a_flawed_skill_gets_a_warning(self):
        files = {
            "forms": skill_file("forms", "Use when: a form is empty").replace("\n", "\r\n"),
            "renamed": skill_file("other"),
            "Loud_Name": skill_file("Loud_Name"),
            "bare": "Use a pen.",
            "mute": "---\nname: mute\n---\n",
            "long": skill_file("long", "word " * 300),
        }
        top = self.project({f"skills/{name}/SKILL.md": text for name, text in files.items()})
        warned = self.apply(top / "agent.yaml").stderr
        for part in "renamed has another name", "Loud_Name should", "bare is left", "mute is left", "long is left":
            self.assertIn(part, warned)
        self.assertIn("Use a pen.", self.instructions())
        catalog = self.obedient.requests[0].contents("system")[0].split("\n- ")[1:]
        wanted = ["Loud_Name: Fills in forms.", "forms: Use when: a form is empty", "renamed: Fills in forms."]
        self.assertEqual(catalog, wanted)

    def test_mistakes_are_refused(self):
        for files, spec, word in [
            ({}, {}, "no directory"),
            ({"skills/forms/skill.txt": ""}, {}, "SKILL.md"),
            ({"skills/forms/SKILL.md": "Use a pen."}, {}, "front matter"),
            ({**SKILLS, "skills/forms/link": Link("missing")}, {}, "neither a file nor a directory"),
            ({**SKILLS, "skills/forms/big": bytes(33 << 20)}, {}, "32 MiB"),
            (SKILLS, {"skills": ["./skills"]}, "spec.skills"),
            (SKILLS, {"skills": ["skills/forms"]}, "lists a path"),
            (SKILLS, {"skills": ["skills"]}, "lists a path"),
            (SKILLS, {"tools": [{"name": "skill", "type": "client"}]}, "rename that tool"),
        ]:
            with self.subTest(word):
                self.refuse(self.node.command("apply", "-f", self.project(files, **spec) / "agent.yaml"), 1, word)
        self.get(f"/v1/agents/{self.name}", status=404)

    def test_the_node_reads_no_directory_for_a_request(self):
        for skills in "./skills", str(self.directory(SKILLS) / "skills"), "stored-" + "0" * 32:
            self.assertRegex(self.refusal(skills=skills), "meshnode apply.*not stored")

    def test_a_team_has_its_own_skills(self):
        red, blue = (self.key("admin", namespace=team) for team in ("red", "blue"))
        top = self.project({"skills/forms/SKILL.md": skill_file("forms", body="Use red ink.")})
        environment = {"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": red}
        self.succeed(self.mesh.command("apply", "-f", top / "agent.yaml", environment=environment))
        self.assertIn("Use red ink.", self.run_as(red, self.name, rounds(skill("forms")))["output"])
        listed = self.fetch(red, "GET", "/v1/artifacts?prefix=skills/").body.decode()
        version = "stored-" + listed.split("skills/stored-")[1][:32]
        worker = self.key("worker", namespace="red")
        for method in "PUT", "DELETE":
            self.fetch(worker, method, f"/v1/artifacts/skills/{version}", status=403)
        self.apply_as(red, "Agent", "second", self.agent_spec(self.obedient, skills=version))
        self.apply_as(blue, "Agent", "third", self.agent_spec(self.obedient, skills=version), status=400)


class Settings(SkillCase):
    def start_node(self, *flags):
        self.node = self.mesh.node(self.name, "--http", f"{self.mesh.address}:0", *map(str, flags)).start()
        self.addCleanup(self.node.kill)
        self.nodes, self.url = [self.node], self.node.addresses["http"]
        self.mesh.wait_replicas(self.nodes)

    def test_a_node_follows_the_skills_of_its_definitions(self):
        self.start_node("--definitions", top := self.project())
        wait_until("the agent exists", lambda: self.node.request("GET", f"/v1/agents/{self.name}").status == 200)
        self.assertIn("Use a pen.", self.instructions())
        fill(top, {"skills/forms/SKILL.md": skill_file("forms", body="Use a keyboard.")})
        wait_until("the skill has changed", lambda: "Use a keyboard." in self.instructions(), poll=0.2)

    def test_a_team_gets_the_nodes_environment_and_the_model_is_told_its_libraries(self):
        self.enterContext(top := tempfile.TemporaryDirectory(prefix="meshnode-"))
        environment = Path(top.name)
        subprocess.run(["/usr/bin/python3", "-m", "venv", "--without-pip", environment], check=True, umask=0o022)
        library = {"tables.py": "ROWS = 42", "tables-1.5.dist-info/METADATA": "Name: tables\nVersion: 1.5\n"}
        fill(next(environment.glob("lib/*/site-packages")), library)
        subprocess.run(["chmod", "-R", "a+rX", environment], check=True)
        calls = python("import tables; print(tables.ROWS)"), shell(f"touch {environment}/a")

        def description():
            return self.obedient.requests[-1].body["tools"][0]["function"]["description"]

        self.assertIn("ModuleNotFoundError", self.results(self.coder(), calls)[0])
        self.assertRegex(description(), r"Python 3\.\d+ has its standard library")
        self.assertNotIn("tables 1.5", description())
        self.start_node("--sandbox-environment", environment)
        key = self.key("admin", namespace="red")
        self.apply_as(key, "Agent", "analyst", self.agent_spec(self.obedient, tools=[RUN_CODE]))
        rows, refused = json.loads(self.run_as(key, "analyst", rounds(calls))["output"])
        self.assertEqual(rows, "42")
        self.assertIn("Read-only file system", refused)
        self.assertIn("standard library and tables 1.5", description())
        self.refuse(self.refused_start("--sandbox-environment", "env"), 2, "absolute path")


if __name__ == "__main__":
    unittest.main()
