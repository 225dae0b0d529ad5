# What the actors of every SDK must do. Tests/processes/workers/test_actor_conformance.py runs each case against a real
# node, and with the Python worker against FakeNode. Each worker serves the following actor if PROBES is set.
#
# The actor has the name `probe` and the path /probes/{id}. It keeps 3 events, and has one attempt for a message. Its state
# has the integer `count`, which begins at 0. The values of its tables are strings, and their keys are integers in
# `numbers`, strings in `texts`, and pairs of a string and an integer in `pairs`.
#
# Its methods `run` (for browsers) and `look` (read-only) have the argument `program`, a list of operations. They execute
# these in order with the SDK's public API, and return the list of their values. The value is null unless it is named here:
#
#   {add: N}                                  adds to `count`, and gives the sum
#   {put: TABLE, key, value, times?}          writes `value`, repeated `times` times
#   {delete: TABLE, key}
#   {get: TABLE, key}                         gives the value, or null
#   {list: TABLE, after?, before?, prefix?, reverse?, limit?}    gives the keys
#   {timer: NAME, after_ms | cron, timezone?, program}           sets a timer that calls `run`
#   {cancel: NAME}                            cancels a timer
#   {timers: true}                            gives each timer's name, sorted
#   {due: NAME}                               gives the minute of the day, in UTC, at which the listed timer is due
#   {emit: NAME, data, keep?}
#   {destroy: true}
#   {send: ID, program, on_reply?}            calls `run` of that probe; `on_reply` is a program for this one's `run`
#   {caller: user | claims | actor}           gives that field of the caller, or null
#   {sender: KEY}                             writes the caller's `actor` to that key of `texts`
#   {refuse: CODE}                            ends the turn with a refusal
#   {throw: true}                             ends the turn with a fault
#
# A case is a list of steps at a probe of its own, whose id is @self. With `at: other`, a step is at the probe @other.
#
#   run, look    calls the method. It `gives` these values, or fails with the code `error`. With `token`, the caller has a
#                token for the probe with these fields. `mark` names the position of the reply.
#   until        calls `look` until it `gives` these values.
#   events       listens from the position that is named `after`, and gets these names and data, or `gap`.
#   exists       says whether the probe exists, and is listed.

# State and errors

the state is kept between turns:
  - {exists: false}
  - {run: [{add: 2}, {add: 3}], gives: [2, 5]}
  - {look: [{add: 0}], gives: [5]}
  - {exists: true}

a refused or failed turn leaves nothing behind:
  - {run: [{add: 1}], mark: start}
  - run: [{add: 1}, {put: numbers, key: 1, value: a}, {emit: e, data: 1}, {timer: t, after_ms: 60000, program: []}, {refuse: closed}]
    error: closed
  - {run: [{add: 1}, {put: numbers, key: 2, value: a}, {emit: e, data: 2}, {destroy: true}, {throw: true}], error: handler_error}
  - {run: [{add: 0}, {list: numbers}, {timers: true}, {emit: e, data: 3}], gives: [1, [], [], null]}
  - {look: [{list: numbers}], gives: [[]]}
  - {events: [[e, 3]], after: start}

a read-only method cannot write:
  - {run: [{put: numbers, key: 1, value: a}]}
  - {look: [{add: 1}], error: read_only}
  - {look: [{put: numbers, key: 2, value: b}], error: read_only}
  - {look: [{delete: numbers, key: 1}], error: read_only}
  - {look: [{emit: e, data: 1}], error: read_only}
  - {look: [{destroy: true}], error: read_only}
  - {look: [{timer: t, after_ms: 60000, program: []}], error: read_only}
  - {look: [{emit: e, data: 1, keep: false}, {add: 0}, {list: numbers}], gives: [null, 0, [1]]}

# Tables

a turn reads earlier rows and its own writes:
  - {run: [{put: numbers, key: 1, value: a}, {put: numbers, key: 2, value: b}, {put: numbers, key: 4, value: d}]}
  - {exists: true}
  - run:
      - {delete: numbers, key: 1}
      - {put: numbers, key: 2, value: x}
      - {put: numbers, key: 2, value: y}
      - {put: numbers, key: 3, value: c}
      - {delete: numbers, key: 9}
      - {get: numbers, key: 1}
      - {get: numbers, key: 2}
      - {get: numbers, key: 4}
      - {list: numbers, limit: 2}
      - {list: texts}
    gives: [null, null, null, null, null, null, y, d, [2, 3], []]
  - {look: [{list: numbers}, {get: numbers, key: 2}, {get: numbers, key: 1}], gives: [[2, 3, 4], y, null]}
  - {look: [{list: numbers}], at: other, gives: [[]]}

integers are in the order of their values:
  - run:
      - {put: numbers, key: 10, value: a}
      - {put: numbers, key: -9007199254740991, value: a}
      - {put: numbers, key: 9007199254740991, value: a}
      - {put: numbers, key: 2, value: a}
      - {put: numbers, key: 0, value: a}
      - {put: numbers, key: -1, value: a}
  - look:
      - {list: numbers}
      - {list: numbers, after: 0, before: 10}
      - {list: numbers, after: -1, before: 11, reverse: true}
      - {list: numbers, before: 10, reverse: true, limit: 2}
      - {list: numbers, before: 0, limit: 1}
      - {list: numbers, after: 10, before: 2}
    gives: [[-9007199254740991, -1, 0, 2, 10, 9007199254740991], [2], [10, 2, 0], [2, 0], [-9007199254740991], []]

texts are in the order of their code points:
  - run:
      - {put: texts, key: "\U0001F600", value: a}
      - {put: texts, key: "\uFF5E", value: a}
      - {put: texts, key: "\u00E9", value: composed}
      - {put: texts, key: "e\u0301", value: decomposed}
      - {put: texts, key: ab, value: a}
      - {put: texts, key: a, value: a}
      - {put: texts, key: B, value: a}
      - {put: texts, key: "", value: a}
      - {get: texts, key: "\u00E9"}
      - {list: texts, after: ab}
    gives: [null, null, null, null, null, null, null, null, composed, ["e\u0301", "\u00E9", "\uFF5E", "\U0001F600"]]
  - look: [{list: texts}, {list: texts, prefix: a}, {list: texts, prefix: a, after: a}, {list: texts, prefix: a, reverse: true}]
    gives: [["", B, a, ab, "e\u0301", "\u00E9", "\uFF5E", "\U0001F600"], [a, ab], [ab], [ab, a]]

a bound or a prefix may be the leading part of a pair:
  - run:
      - {put: pairs, key: [b, 1], value: a}
      - {put: pairs, key: [ab, 1], value: a}
      - {put: pairs, key: [a, 10], value: a}
      - {put: pairs, key: [a, 2], value: found}
  - look:
      - {get: pairs, key: [a, 2]}
      - {list: pairs, prefix: [a]}
      - {list: pairs, prefix: a}
      - {list: pairs, after: [a]}
      - {list: pairs, before: [ab], reverse: true}
      - {list: pairs, prefix: [a], after: [a, 2]}
    gives: [found, [[a, 2], [a, 10]], [[a, 2], [a, 10], [ab, 1]], [[ab, 1], [b, 1]], [[a, 10], [a, 2]], [[a, 10]]]

a list that exceeds a frame is complete:
  - {run: [{put: numbers, key: 1, value: x, times: 600000}]}
  - {run: [{put: numbers, key: 2, value: x, times: 600000}]}
  - {run: [{put: numbers, key: 4, value: x, times: 600000}]}
  - {run: [{put: numbers, key: 5, value: x, times: 600000}]}
  - run: [{put: numbers, key: 3, value: x}, {list: numbers}, {list: numbers, reverse: true, limit: 4}]
    gives: [null, [1, 2, 3, 4, 5], [5, 4, 3, 2]]

# Timers

timers are listed with the turn's own changes:
  - {run: [{timer: a, after_ms: 600000, program: []}, {timer: b, cron: "0 9 29 2 *", timezone: Asia/Kolkata, program: []}]}
  - {exists: true}
  - {look: [{timers: true}, {due: b}], gives: [[a, b], 210]}
  - {run: [{cancel: a}, {timer: c, after_ms: 600000, program: []}, {timers: true}], gives: [null, null, [b, c]]}

a timer's turn has rows too:
  - {run: [{timer: t, after_ms: 1, program: [{put: numbers, key: 1, value: tick}]}]}
  - {until: [{get: numbers, key: 1}, {timers: true}], gives: [tick, []]}

# The end of a life

destroy removes the state, the rows and the timers, and the reply and the sends leave:
  - {run: [{add: 1}, {put: numbers, key: 1, value: a}, {timer: t, after_ms: 600000, program: []}]}
  - run: [{add: 1}, {put: numbers, key: 2, value: b}, {destroy: true}, {send: "@other", program: [{add: 7}]}]
    gives: [2, null, null, null]
  - {exists: false}
  - {until: [{add: 0}], at: other, gives: [7]}
  - {run: [{add: 0}, {list: numbers}, {timers: true}, {put: numbers, key: 3, value: c}], gives: [0, [], [], null]}
  - {look: [{list: numbers}], gives: [[3]]}

a callback reaches only the life that has asked for it:
  - {run: [{add: 1}]}
  - {run: [{send: "@other", program: [{add: 1}], on_reply: [{add: 100}]}, {destroy: true}]}
  - {until: [{add: 0}], at: other, gives: [1]}
  - {run: [{send: "@other", program: [], on_reply: [{add: 5}]}]}
  - {until: [{add: 0}], gives: [5]}

# Events

a listener gets the kept events after its position, in order:
  - {run: [{emit: first, data: null}], mark: start}
  - {run: [{emit: a, data: {n: [1]}}, {emit: typing, data: 0, keep: false}, {emit: b, data: null}]}
  - {look: [], mark: middle}
  - {run: [{emit: c, data: text}]}
  - {events: [[a, {n: [1]}], [b, null], [c, text]], after: start}
  - {events: [[c, text]], after: middle}

a listener is told of events that are no longer kept:
  - {run: [{add: 1}], mark: start}
  - {run: [{emit: e, data: 1}, {emit: e, data: 2}]}
  - {run: [{emit: e, data: 3}, {emit: e, data: 4}]}
  - {events: [gap], after: start}

a listener is told of a new life:
  - {run: [{emit: e, data: 1}], mark: start}
  - {run: [{emit: e, data: 2}]}
  - {run: [{destroy: true}]}
  - {run: [{emit: e, data: 3}]}
  - {events: [gap], after: start}

# Callers

a turn knows the user and the claims of a token:
  - {run: [{caller: user}, {caller: claims}, {caller: actor}], gives: [null, {}, null]}
  - {run: [{caller: user}, {caller: claims}], token: {user: ann, claims: {role: staff}}, gives: [ann, {role: staff}]}
  - {look: [], token: {user: ann}, error: connection_denied}

a turn knows the actor that has sent its message:
  - {run: [{send: "@other", program: [{sender: from}]}]}
  - {until: [{get: texts, key: from}], at: other, gives: ["/probes/@self"]}
