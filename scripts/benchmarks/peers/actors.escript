#!/usr/bin/env escript
%% One actor row of meshlibbench, with plain Erlang processes: no supervision, timeouts or mailbox limits.
%% usage: escript actors.escript ROW SECONDS. Prints the name and the operations per second.
-mode(compile).

main([Row, Text]) ->
    {Seconds, _} = string:to_float(Text),
    one_round(Row),
    Rates = lists:sort(rounds(Row, erlang:monotonic_time(millisecond) + Seconds * 1000)),
    io:format("~s ~b~n", [Row, round(lists:nth(length(Rates) div 2 + 1, Rates))]).

rounds(Row, End) ->
    Rate = one_round(Row),
    case erlang:monotonic_time(millisecond) < End of
        true -> [Rate | rounds(Row, End)];
        false -> [Rate]
    end.

%% The round's exit ends the processes that it has linked.
one_round(Row) ->
    {_, Monitor} = spawn_monitor(fun() ->
        {Operations, Run} = row(Row),
        {Microseconds, Operations} = timer:tc(Run),
        exit({rate, Operations * 1.0e6 / Microseconds})
    end),
    receive {'DOWN', Monitor, process, _, Reason} -> {rate, Rate} = Reason, Rate end.

row("tell") ->
    Counter = counter(),
    {50000, fun() -> times(50000, fun() -> Counter ! {tell, 1} end), ask(Counter, 0) end};
row("ask") ->
    Counter = counter(),
    {5000, fun() -> times(4999, fun() -> ask(Counter, 1) end), ask(Counter, 1) end};
row("chain") ->
    Head = lists:foldl(fun(_, Next) -> spawn_link(fun() -> forward(Next) end) end, none, lists:seq(1, 100)),
    {5000, fun() -> lists:sum([ask(Head, 0) || _ <- lists:seq(1, 50)]) end};
row("fan-out") ->
    Counters = [counter() || _ <- lists:seq(1, 1000)],
    {100000, fun() ->
        [times(100, fun() -> Counter ! {tell, 1} end) || Counter <- Counters],
        lists:sum([ask(Counter, 0) || Counter <- Counters])
    end};
row("spawn") ->
    {5000, fun() -> length([counter() || _ <- lists:seq(1, 5000)]) end}.

counter() -> spawn_link(fun() -> count(0) end).

count(Total) ->
    receive
        {tell, Amount} -> count(Total + Amount);
        {ask, From, Ref, Amount} -> From ! {Ref, Total + Amount}, count(Total + Amount)
    end.

forward(Next) ->
    receive
        {ask, From, Ref, Hops} when Next =:= none -> From ! {Ref, Hops + 1};
        {ask, From, Ref, Hops} -> From ! {Ref, ask(Next, Hops + 1)}
    end,
    forward(Next).

ask(Process, Message) ->
    Ref = make_ref(),
    Process ! {ask, self(), Ref, Message},
    receive {Ref, Reply} -> Reply end.

times(0, _) -> ok;
times(Count, Action) -> Action(), times(Count - 1, Action).
