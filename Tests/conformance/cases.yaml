# What the worker of every SDK must do. Tests/processes/workers/test_conformance.py runs each case against a real node,
# and with the Python worker against FakeNode.
#
# A case has a `program`, a list of operations that the worker's interpreter executes with the SDK's public API. Its output
# is the list of their values. `changed` is the program of version 2, `children` are further agents, named @NAME, and `model`
# has the replies of the model `@model`. `lacks` names the SDKs that do not have the feature, and why. `fake` stands for
# FakeNode, which also leaves out the action `check`, and must fail a run where a node `stalls` it.
#
# The body of a step logs an *effect*, which is its name, or the run's input if it is named `input`. It returns that or its
# `value`. `does` lists what it does in its first, second and further executions: return, throw, refuse (with a code), busy
# (it names the next pause) or wait (until the worker drains). `undo` is such a list for its undo function.
#
# The driver starts a run with `input`, takes the actions of `do`, waits for the run's end, and compares `expect`. The actions
# kill, drain, check, deploy and roll_back concern the worker, which all cases share, so a case takes a stretch of that sequence.
# Effects in parentheses are left out of `effects`, and a set of effects is written as `in_any_order`.

# Steps

steps execute in order, each with a key of its own:
  program: [{step: a}, {step: b, value: 2}, {step: a}]
  expect: {output: [a, 2, a], effects: [a, b, a], keys: {a: 2, b: 1}}

a kill repeats only the open step, with its key:
  program: [{step: a}, {step: b, does: [wait, return]}, {step: c}]
  do: [{effect: b}, kill]
  expect: {output: [a, b, c], effects: [a, b, b, c], keys: {b: 1}}

an interrupted step with once is not repeated:
  program: [{step: a, once: true}, {try: {step: b, once: true, does: [wait, return]}}, {step: c}]
  do: [{effect: b}, kill]
  expect: {output: [a, outcome_unknown, c], effects: [a, b, c]}

a drain lets the open step end, and leaves the next to another worker:
  program: [{step: a, does: [wait]}, {step: b}]
  do: [{effect: a}, drain]
  expect: {output: [a, b], effects: [a, b], workers: 2}

tries share their key:
  program: [{step: a, tries: 5, does: [throw, refuse, return]}]
  expect: {output: [a], effects: [a, a, a], keys: {a: 1}}

the last try's error fails the run:
  program: [{step: a, tries: 2, does: [throw, refuse, return]}, {step: b}]
  expect: {status: failed, error: refused, effects: [a, a]}

a kill gives no further tries:
  program: [{step: a, tries: 3, does: [throw, wait, throw, refuse, return]}]
  do: [{effects: 2}, kill]
  expect: {status: failed, error: refused, effects: [a, a, a, a], keys: {a: 1}}

the pause before a try is a durable sleep:
  program: [{step: a, tries: 2, pause_ms: 3600000, does: [throw, return]}]
  do: [{waits: sleep}, kill, parks, cancel]
  expect: {status: canceled, effects: [a]}

an error names the pause before the next try:
  program: [{step: a, tries: 2, pause_ms: 3600000, does: [busy, return]}]
  expect: {output: [a], effects: [a, a]}

a timeout stops each try, and a replay repeats none:
  program: [{try: {step: a, timeout_ms: 20, tries: 2, does: [wait]}}, {receive: go}]
  do: [{waits: signal}, kill, {signal: {go: 1}}]
  expect: {output: [step_timeout, 1], effects: [a, stopped a, a, stopped a], keys: {a: 1}}

the usage of steps and children is counted once:
  program: [{step: a, tokens: 3}, {call: "@child"}, {receive: go}]
  children: {child: {program: [{step: b, tokens: 4}]}}
  do: [{waits: signal}, kill, {signal: {go: 1}}]
  expect: {output: [a, [b], 1], effects: [a, b], tokens: 7}

# Values and errors

a replay gets the same values:
  program:
    - step: a
      value: &values [null, true, 0, -9007199254740991, 0.1, 1.5e+300, "", "grüß 🌍\n\0\"\\", [], {}, {z: [{"": null}], $js: x}]
    - {step: b, value: null}
    - {uuid: (uuid)}
    - {receive: go}
  do: [{waits: signal}, kill, {signal: {go: *values}}]
  expect: {output: [*values, null, null, *values], effects: [a, b], keys: {(uuid): 1}}

values pass through a child:
  input: *values
  program: [{return: input}, {call: "@child", with: *values}]
  children: {child: {program: [{return: input}]}}
  expect: {output: [*values, [*values]]}

an integer of 64 bits keeps its digits:
  lacks: {typescript: a number has 53 bits so that a larger one is refused}
  input: 9007199254740993
  program: [{return: input}]
  expect: {output: [9007199254740993]}

a replay gets the same errors:
  program: [{try: {step: a, does: [throw, return]}}, {try: {step: b, does: [refuse, return]}}, {receive: go}]
  do: [{waits: signal}, kill, {signal: {go: 1}}]
  expect: {output: [handler_error, refused, 1], effects: [a, b]}

an error of the language fails the run:
  program: [{step: a, does: [throw]}, {step: b}]
  expect: {status: failed, error: handler_error, effects: [a]}

a retry of the run continues at the failed step:
  lacks: &operations {fake: it refuses what operates runs and so has no retry}
  program: [{step: a}, {step: b, does: [refuse, return]}, {step: c}]
  do: [{expect: {status: failed, error: refused, effects: [a, b]}}, retry]
  expect: {output: [a, b, c], effects: [a, b, b, c]}

# Children and branches

a replay starts no child again:
  program: [{call: "@child", with: x}, {call: "@child", with: y}, {receive: go}]
  children: &named {child: {program: [{step: input}]}}
  do: [{waits: signal}, kill, {signal: {go: 1}}]
  expect: {output: [[x], [y], 1], effects: [x, y]}

a child's failure has a code:
  program: [{try: {call: "@failing"}}, {try: {call: "@slow", timeout_ms: 50}}, {try: {call: nobody}}]
  children: {failing: {program: [{fail: sold_out}]}, slow: {program: [{sleep: 3600000}]}}
  expect: {output: [sold_out, timeout, not_found]}

a cancel stops the step of a child:
  program: [{try: {call: "@child"}}, {step: b}]
  children: {child: {program: [{step: a, does: [wait]}]}}
  do: [{effect: a}, cancel, {effect: stopped a}]
  expect: {status: canceled, effects: [a, stopped a]}

traverse keeps the order of its inputs:
  program: [{traverse: "@child", with: [p, q, r], concurrency: 2}, {traverse: "@child", with: [], concurrency: 2}]
  children: *named
  expect: {output: [[[p], [q], [r]], []], in_any_order: [p, q, r]}

traverse ends at the first failure:
  program: [{traverse: "@child", with: [p, q], concurrency: 1}]
  children: &flaky {child: {program: [{step: input, does: [refuse, return]}]}}
  expect: {status: failed, error: refused, effects: [p]}

traverse continues a failed child:
  lacks: {swift: traverse takes no retry policy}
  program: [{traverse: "@child", with: [p], concurrency: 1, tries: 2}]
  children: {child: {program: [{step: a}, {step: input, does: [refuse, return]}]}}
  expect: {output: [[[a, p]]], effects: [a, p, p], keys: {p: 1}}

branches keep their order, and a kill repeats only the open one:
  program: [{all: [[{step: a, does: [wait, return]}], [{step: b}, {receive: go}]]}]
  do: [{effect: a}, {waits: signal}, kill, {signal: {go: 1}}]
  expect: {output: [[[a], [b, 1]]], in_any_order: [a, a, b], keys: {a: 1}}

a failed branch stops the others:
  program: [{try: {all: [[{step: a, does: [wait]}], [{receive: go}, {fail: gave_up}]]}}, {ask: Go on}]
  do: [{effect: a}, {signal: {go: 1}}, {effect: stopped a}, {waits: question}, kill, {answer: 2}]
  expect: {output: [gave_up, 2], effects: [a, stopped a]}

a race takes the first success, and keeps its winner in a replay:
  program: [{race: [[{fail: lost}], [{step: a, does: [wait, return]}], [{receive: go}]]}, {ask: Go on}]
  do: [{effect: a}, {signal: {go: 1}}, {effect: stopped a}, {waits: question}, kill, {answer: 2}]
  expect: {output: [[1], 2], effects: [a, stopped a]}

# Waits

a run that has parked repeats no step:
  program: [{step: a}, {sleep: 10}, {ask: How many}, {step: b}]
  do: [{waits: question}, parks, {refused_answer: many}, {answer: 3}]
  expect: {output: [a, null, 3, b], effects: [a, b]}

signals wait in order:
  program: [{ask: Go on}, {receive: n}, {try: {receive: n, integer: true}}, {receive: n, integer: true}]
  do: [{signal: {n: first}}, {signal: {other: 0}}, {signal: {n: second}}, {signal: {n: 3}}, {answer: 1}]
  expect: {output: [1, first, invalid_input, 3]}

waits time out, and leave a later signal to the next one:
  program: [{try: {receive: n, timeout_ms: 20}}, {try: {ask: Anyone, timeout_ms: 20}}, {step: a}, {receive: n}]
  do: [{effect: a}, {signal: {n: 1}}]
  expect: {output: [signal_timeout, question_expired, a, 1], effects: [a]}

the loser of a race takes no signal:
  program: [{race: [[{receive: n}], [{sleep: 10}]]}, {ask: Go on}, {receive: n}]
  do: [{waits: question}, {signal: {n: 7}}, kill, {answer: 1}]
  expect: {output: [[null], 1, 7]}

a child that continues as new has new steps, and its parent gets the last output:
  program: [{call: "@child", with: 0}]
  children: {child: {program: [{step: a}, {continue_below: 2}]}}
  expect: {output: [[a, 2]], effects: [a, a, a], keys: {a: 3}}

# Undo

a cancel undoes steps with their results, the newest first:
  program: [{step: a, value: flight, undo: [return]}, {step: b}, {step: c, value: hotel, undo: [return]}, {receive: go}]
  do: [{waits: signal}, kill, cancel]
  expect: {status: canceled, effects: [a, b, c, undo hotel, undo flight]}

an undo has the tries of its step, and its failure stops no other:
  program: [{step: a, undo: [return]}, {step: b, tries: 2, undo: [throw]}, {step: c, undo: [return]}, {receive: go}]
  do: [{waits: signal}, cancel]
  expect: {status: canceled, error: undo_failed, effects: [a, b, c, undo c, undo b, undo b, undo a], keys: {undo b: 1}}

the step of a race's loser is undone too:
  program: [{race: [[{step: a, undo: [return]}, {sleep: 3600000}], [{receive: go}]]}, {step: b, undo: [return]}, {ask: Go on}]
  do: [{waits: sleep}, {signal: {go: 1}}, {waits: question}, cancel]
  expect: {status: canceled, effects: [a, b, undo b, undo a]}

a failure undoes nothing by default:
  program: &trip [{step: a, undo: [return]}, {call: "@child"}, {step: c, undo: [return]}, {fail: sold_out}]
  children: &booking {child: {program: [{step: b, undo: [return]}]}}
  expect: {status: failed, error: sold_out, effects: [a, b, c]}

undo_on_failure undoes steps and completed children:
  undo_on_failure: true
  program: *trip
  children: *booking
  expect: {status: failed, error: sold_out, effects: [a, b, c, undo c, undo b, undo a]}

# Streaming. An agent that `streams` yields a list with the value of each operation.

a replay streams no chunk twice:
  streams: true
  program: [{step: a}, {receive: go}, {return: 2}]
  do: [{waits: signal}, kill, {signal: {go: 1}}]
  expect: {output: [[a], [1], [2]], chunks: [[a], [1], [2]], effects: [a]}

the chunks of a failed try are withdrawn:
  program: [{step: a, chunks: [hel, lo], tries: 2, does: [throw, return]}]
  expect: {output: [a], text: hello, effects: [a, a]}

the chunks of the last try stay:
  program: [{step: a, chunks: [hel, lo], tries: 2, does: [refuse]}]
  expect: {status: failed, error: refused, text: hello, effects: [a, a]}

a replay gets the same chunks of a child:
  program: [{stream: "@child"}, {receive: go}]
  children: {child: {streams: true, program: [{step: a}, {return: 2}]}}
  do: [{waits: signal}, kill, {signal: {go: 1}}]
  expect: {output: [[[a], [2]], 1], effects: [a]}

# Chat. The model's call logs the effect `model`, and its reply `echo` repeats the results of the tools.

a kill repeats no call of a model or a tool:
  lacks: &chat {swift: it has no chat}
  program: [{chat: "@model"}]
  model: [[{lookup: {order: 7}}], [{lookup: {order: 8}}, {approve: {}}], echo]
  do: [{waits: question}, {recorded: {tool: 2}}, kill, {answer: 40}]
  expect: {output: [shipped shipped 40], text: shipped shipped 40, effects: [model, lookup 7, model, lookup 8, model]}

each step names the call that it serves:
  lacks: *chat
  program: [{chat: "@model"}]
  model: [[{lookup: {order: 7}}], [{approve: {}}, {lookup: {order: 7}}], echo]
  do: [{answer: 40}]
  expect:
    calls: [[0, 0, tool, false], [1, 0, question, true], [1, 0, tool, false], [1, 1, tool, false]]

the model hears of a tool's error:
  lacks: *chat
  program: [{chat: "@model"}]
  model: [[{lookup: {order: 0}}, {lookup: {order: seven}}, {unknown: {}}], echo]
  expect: {output: ["Error Error Error"], effects: [model, lookup 0, model]}

a model that only calls tools is stopped:
  lacks: *chat
  program: [{chat: "@model"}]
  model: [[{lookup: {order: 7}}]]
  expect: {status: failed, error: max_iterations, effects: [model, lookup 7, model, lookup 7, model], keys: {lookup 7: 2}}

a typed answer is asked for again, and not streamed:
  lacks: *chat
  program: [{chat: "@model", typed: true}]
  model: [['{"eggs": 1}'], ['Here it is: {"spam": true}']]
  expect: {output: [{spam: true}], text: "", effects: [model, model]}

a typed answer is asked for three times at most:
  lacks: *chat
  program: [{chat: "@model", typed: true}]
  model: [[no idea]]
  expect: {status: failed, error: invalid_output, effects: [model, model, model]}

# Other code. `check` names the step at which version 2 would stall.

other code continues a run that it fits:
  program: &order [{step: a}, {step: b}, {receive: go}]
  changed: [{step: a}, {step: b}, {receive: go}, {step: c}]
  do: [{waits: signal}, {check: null}, deploy, {signal: {go: 1}}]
  expect: {output: [a, b, 1, c], effects: [a, b, c]}

a patch applies only where a run has not passed:
  program: *order
  changed: [{step: a}, {patched: early, then: [{step: x}]}, {step: b}, {receive: go}, {patched: late, then: [{step: y}]}]
  do:
    - {waits: signal}
    - {check: null}
    - deploy
    - {signal: {go: 1}}
    - {expect: {output: [a, false, b, 1, [y]], effects: [a, b, y]}}
    - start
    - {signal: {go: 2}}
  expect: {output: [a, [x], b, 2, [y]], effects: [a, b, y, a, x, b, y]}

races, errors and timeouts fit other code:
  program:
    - {try: {all: [[{step: a}, {receive: never}], [{ask: Fail}, {fail: gave_up}]]}}
    - {race: [[{sleep: 3600000}], [{step: b}]]}
    - {try: {receive: late, timeout_ms: 10}}
    - {step: c}
    - {receive: go}
  do: [{waits: signal}, {answer: 1}, {effect: c}, {waits: signal}, {check: null}, deploy, {signal: {go: 1}}]
  expect: {output: [gave_up, [b], signal_timeout, c, 1], effects: [a, b, c]}

a renamed step stalls the run until its code is back:
  program: *order
  changed: [{step: a}, {step: x}, {receive: go}]
  do: &stall [{waits: signal}, {check: "b#0"}, deploy, {signal: {go: 1}}, {stalls: "b#0"}, roll_back]
  expect: &unharmed {output: [a, b, 1], effects: [a, b]}

a result that no longer fits its type stalls the run, even if the code catches errors:
  program: *order
  changed: [{step: a}, {try: {step: b, integer: true}}, {receive: go}]
  do: *stall
  expect: *unharmed

a removed step stalls the run, and a retry moves it to the new code:
  lacks: *operations
  program: *order
  changed: [{step: a}]
  do: [{waits: signal}, {check: "b#0"}, deploy, {signal: {go: 1}}, {stalls: "b#0"}, retry]
  expect: {output: [a], effects: [a, b]}

a run can wait for its own version:
  on_new_version: wait
  program: [{receive: go}, {return: old}]
  changed: [{receive: go}, {return: new}]
  do:
    - {waits: signal}
    - deploy
    - {signal: {go: 1}}
    - start
    - {signal: {go: 2}}
    - {expect: {output: [2, new]}}
    - back
    - roll_back
  expect: {output: [1, old]}
