import MeshAPI
import MeshDocuments
import Testing

@Suite struct TemplateTests {
    private static let variables: [String: JSONValue] = [
        "name": "Ann Lee", "n": 7, "x": 2.5, "yes": true, "nothing": .null, "empty": "", "tags": ["b", "A", "c"],
        "user": ["age": 30, "city": "Köln"], "rows": [["id": 2, "v": "x"], ["id": 1, "v": "y"]],
        "code": "{{ n }} {% if %}",
    ]

    /// The expected texts are the output of Python's jinja2 3.1.6 with its default settings.
    private static let jinja: [(String, String)] = [
        ("Hello {{ name }}!\n", "Hello Ann Lee!"),
        ("a\r\nb\n\n", "a\nb\n"),
        ("{{ missing }}|{{ user.missing }}|{{ tags[9] }}", "||"),
        (
            "{{ user.city }} {{ user['age'] }} {{ tags[0] }} {{ tags[-1] }} {{ rows.0.id }} {{ name[0] }}",
            "Köln 30 b c 2 A"
        ),
        ("{{ tags[1:] }} {{ name[:3] }} {{ tags[-2:-1] }} {{ tags[5:1] }}", "['A', 'c'] Ann ['A'] []"),
        (
            #"{{ yes }} {{ nothing }} {{ x }} {{ user }} {{ ["it's", 1.0, none] }}"#,
            #"True None 2.5 {'age': 30, 'city': 'Köln'} ["it's", 1.0, None]"#
        ),
        ("{{ code }}", "{{ n }} {% if %}"),
        (#"{ "json": { "a": 1 } } }} %}"#, #"{ "json": { "a": 1 } } }} %}"#),
        ("{% if n > 9 %}a{% elif n > 5 %}b{% else %}c{% endif %}", "b"),
        ("{% if empty or missing or nothing or [] or 0 %}a{% else %}b{% endif %}", "b"),
        (
            "{% for t in tags %}{{ loop.index }}/{{ loop.length }}{{ t }}{% if not loop.last %}, {% endif %}{% endfor %}",
            "1/3b, 2/3A, 3/3c"
        ),
        (
            "{% for t in tags %}{{ loop.index0 }}{{ loop.revindex }}{{ loop.first }}{{ loop.previtem }};{% endfor %}",
            "03True;12Falseb;21FalseA;"
        ),
        ("{% for t in tags if t != 'A' %}{{ loop.index }}{{ t }}{% endfor %}", "1b2c"),
        ("{% for t in missing %}x{% else %}none{% endfor %}", "none"),
        ("{% for k, v in user.items() %}{{ k }}={{ v }};{% endfor %}", "age=30;city=Köln;"),
        (
            "{% for r in rows %}{% for i in range(2) %}{{ loop.index }}{% endfor %}{{ loop.index }} {% endfor %}",
            "121 122 "
        ),
        ("{% set n = n + 1 %}{% for t in tags %}{% set n = n + 1 %}{{ n }}{% endfor %}{{ n }}", "9998"),
        ("a {# note {{ n }} #} b {#- trimmed -#} c", "a  bc"),
        ("a \n {%- if yes -%} \n b \n {%- endif %} \n c {{- n -}} \n d", "ab \n c7d"),
        ("{% if yes %}\n  a\n{% endif %}\nb", "\n  a\n\nb"),
        ("{% raw %}{{ n }} {% if %}{% endraw %} {% raw -%} a {%- endraw %}", "{{ n }} {% if %} a"),
        (
            "{{ missing | default('x') }} {{ empty | default('x') }} {{ empty | d('x', true) }} {{ nothing | default(1) }}",
            "x  x None"
        ),
        (
            "{{ rows | tojson }} {{ name | tojson }} {{ nothing | tojson }} {{ [] | tojson }}",
            #"[{"id": 2, "v": "x"}, {"id": 1, "v": "y"}] "Ann Lee" null []"#
        ),
        ("{{ rows[:1] | tojson(indent=2) }}", "[\n  {\n    \"id\": 2,\n    \"v\": \"x\"\n  }\n]"),
        (
            "{{ tags | join(', ') }} {{ rows | join('-', attribute='id') }} {{ rows | map(attribute='v') | join }}",
            "b, A, c 2-1 xy"
        ),
        ("{{ tags | length }} {{ user.city | length }} {{ user | count }} {{ missing | length }}", "3 4 2 0"),
        (
            "{{ name | upper }} {{ name | lower }} {{ 'aB cD-e' | title }} {{ name | capitalize }} {{ ' a ' | trim }}",
            "ANN LEE ann lee Ab Cd-E Ann lee a"
        ),
        ("{{ name | replace('n', 'N') }} {{ 'ab' | replace('', '-') }} {{ name | reverse }}", "ANN Lee -a-b- eeL nnA"),
        (
            "{{ 'one two three four' | truncate(9) }} {{ 'one two three four' | truncate(9, true) }} {{ name | truncate(5) }}",
            "one... one tw... Ann Lee"
        ),
        (#"{{ 'a\nb\n\nc' | indent(2) }}"#, "a\n  b\n\n  c"),
        (
            "{{ tags | first }} {{ tags | last }} {{ tags | sort }} {{ tags | sort(reverse=true) }} {{ 'ab' | list }}",
            "b c ['A', 'b', 'c'] ['c', 'b', 'A'] ['a', 'b']"
        ),
        (
            "{{ (rows | sort(attribute='id'))[0].v }} {{ [1, 2, 1] | unique | list }} {{ rows | sum(attribute='id') }}",
            "y [1, 2] 3"
        ),
        (
            "{{ tags | min }} {{ [1, 2.5] | max }} {{ -n | abs }} {{ x | round }} {{ 3.14159 | round(2) }}",
            "A 2.5 7 2.0 3.14"
        ),
        ("{{ '42' | int + 1 }} {{ 'x' | int }} {{ x | int }} {{ n | float }} {{ n | string + 'a' }}", "43 0 2 7.0 7a"),
        (
            "{{ 1 + 2 * 3 }} {{ (1 + 2) * 3 }} {{ n / 2 }} {{ n // 2 }} {{ -n // 2 }} {{ -n % 3 }} {{ x * 2 }} {{ 1e3 }}",
            "7 9 3.5 3 -4 2 5.0 1000.0"
        ),
        ("{{ name ~ n ~ missing }} {{ 'a' + 'b' }} {{ '-' * 3 }} {{ [1] + [2] }}", "Ann Lee7 ab --- [1, 2]"),
        (
            "{{ 1 < n <= 7 }} {{ n == 7.0 }} {{ 'a' < 'b' }} {{ missing == none }} {{ not n == 1 }}",
            "True True True False True"
        ),
        ("{{ 'A' in tags }} {{ 'nn' in name }} {{ 'age' not in user }} {{ n in (1, 7) }}", "True True False True"),
        ("{{ empty or 'x' }} {{ n and name }} {{ 'a' if yes else 'b' }} {{ 'a' if not yes }}", "x Ann Lee a "),
        (
            "{{ n is defined }} {{ missing is not defined }} {{ nothing is none }} {{ name is string }}",
            "True True True True"
        ),
        (
            "{{ n is odd }} {{ n is divisibleby 7 }} {{ user is mapping }} {{ x is number and tags is iterable }}",
            "True True True True"
        ),
        (
            "{{ user.get('zip', 0) }} {{ name.split() }} {{ name.startswith('An') }} {{ '+'.join(tags) }}",
            "0 ['Ann', 'Lee'] True b+A+c"
        ),
        (
            "{{ user.keys() | list }} {{ user.values() | list }} {{ range(5, 0, -2) | list }}",
            "['age', 'city'] [30, 'Köln'] [5, 3, 1]"
        ),
        (#"{{ {'a': {'b': n}} }} {{ '}}' }} {{ "\u00e9\"" }}"#, #"{'a': {'b': 7}} }} é""#),
    ]

    @Test("a template renders as in Jinja", arguments: jinja)
    func rendering(source: String, expected: String) throws {
        #expect(try Template(parsing: source).render(Self.variables) == expected)
    }

    @Test("a member of an undefined value is empty, and tojson leaves text readable")
    func differences() throws {
        let template = try Template(parsing: "{{ missing.a[0].b }}{{ ('<' ~ user.city) | tojson }}")
        #expect(try template.render(Self.variables) == #""<Köln""#)
    }

    @Test("an expression is a predicate on its own")
    func predicate() throws {
        #expect(try TemplateExpression(parsing: "user.age > 18 and 'b' in tags").holds(for: Self.variables))
        #expect(try TemplateExpression(parsing: "user.zip").evaluate(Self.variables) == nil)
    }

    private static let mistakes: [(String, String)] = [
        ("a\n {{ n", "2:2 this tag is not closed"), ("{{ n | uper }}", "1:8 unknown filter 'uper'"),
        ("{% if n %}", "1:1 'if' is not closed"), ("{% if n %}{% endfor %}", "1:11 unexpected 'endfor'"),
        ("{% else %}", "1:1 unexpected 'else'"), ("{% include 'a' %}", "1:1 unknown tag 'include'"),
        ("{{ }}", "1:4 expected a value"), ("{{ a b }}", "1:6 expected the end"), ("{{ 'a }}", "1:4 this string"),
        ("{# a", "1:1 this comment"), ("{% raw %}", "1:1 'raw' is not closed"), ("{{ f(1) }}", "1:4 unknown function"),
        ("{{ a | upper(1) }}", "1:14 unexpected argument"), ("{{ a | replace('x') }}", "1:8 'replace' needs"),
        ("{{ " + String(repeating: "(", count: 100) + " }}", "1:36 the expression is nested"),
        ("{{ 1" + String(repeating: "+1", count: 1000) + " }}", "1:1 this tag has more than"),
        (String(repeating: "{%if 1%}", count: 100), "1:257 blocks are nested"),
    ]

    @Test("a syntax error has its line and column", arguments: mistakes)
    func syntax(source: String, expected: String) throws {
        let error = try #require(throws: TemplateSyntaxError.self) { try Template(parsing: source) }
        #expect("\(error.line):\(error.column) \(error.message)".hasPrefix(expected))
    }

    private static let failures: [(String, String)] = [
        ("{{ 1 / 0 }}", "division by zero"), ("{{ name > 1 }}", "cannot compare"), ("{{ name - 1 }}", "cannot apply"),
        ("{{ 9223372036854775807 + 1 }}", "too large"), ("{% for a in n %}{% endfor %}", "has no items"),
        ("{{ name * 9223372036854775807 }}", "exceeds 1 MiB"), ("{{ range(9999999999) }}", "more than 100000"),
        ("{% set a = 'x' * 9999 %}{% for i in range(999) %}{{ a }}{% endfor %}", "exceeds 1 MiB"),
        ("{% set a = 'x' * 999999 %}{% for i in range(999) %}{{ a == a }}{% endfor %}", "too many steps"),
        (String(repeating: "{% set n = [n, n] %}", count: 64), "too many steps"),
        ("{{ range(20000) | map(attribute='a.' * 100000) }}", "too many steps"),
        ("{{ ('x' * 20000) | join(attribute='0.' * 100000) }}", "too many steps"),
        (String(repeating: "{% set n = [n] %}", count: 200), "nested deeper"),
    ]

    @Test("rendering fails on bad operands and on excess", arguments: failures)
    func failure(source: String, expected: String) throws {
        let template = try Template(parsing: source)
        let error = try #require(throws: AgentError.self) { try template.render(Self.variables) }
        #expect(error.code == "template_failed" && error.message.contains(expected))
    }

    @Test("every prefix and suffix of a template either parses or has an error within its text")
    func fragments() {
        for (source, _) in Self.jinja {
            for part in source.indices.flatMap({ [String(source[..<$0]), String(source[$0...])] }) {
                do throws(TemplateSyntaxError) {
                    let template = try Template(parsing: part)
                    _ = try? template.render(Self.variables)
                } catch {
                    #expect(error.line >= 1 && error.column <= part.unicodeScalars.count + 1)
                }
            }
        }
    }
}
