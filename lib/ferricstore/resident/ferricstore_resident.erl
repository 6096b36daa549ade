%% The code that has to stay loaded while Mix recompiles FerricStore. See FerricStore.Resident.
-module(ferricstore_resident).
-export([conceal/1, await_reloads/0, loop/2]).
-export([undefined_function/3, undefined_lambda/3, breakpoint/3]).

%% Ten minutes in all, which leaves time to fix a compile error.
-define(POLL_INTERVAL_MS, 50).
-define(MAX_POLLS, 12000).

conceal(Term) -> fun() -> Term end.

await_reloads() ->
    process_flag(error_handler, ?MODULE),
    ok.

loop(Module, State) ->
    receive
        Message ->
            case Module:handle_message(Message, State) of
                stop -> ok;
                continue -> loop(Module, State)
            end
    end.

%% The callbacks of an error handler: the VM calls them for a function that is not loaded.

undefined_function(Module, Function, Arguments) ->
    await(Module),
    error_handler:undefined_function(Module, Function, Arguments).

undefined_lambda(Module, Fun, Arguments) ->
    await(Module),
    error_handler:undefined_lambda(Module, Fun, Arguments).

breakpoint(Module, Function, Arguments) -> error_handler:breakpoint(Module, Function, Arguments).

await(Module) ->
    case lists:prefix("Elixir.FerricStore.", atom_to_list(Module)) of
        true -> await(Module, ?MAX_POLLS);
        false -> ok
    end.

await(Module, Polls) ->
    case code:ensure_loaded(Module) of
        %% A native library that cannot be loaded is not a module that is being compiled.
        {error, Reason} when Reason =/= embedded, Reason =/= on_load_failure, Polls > 0 ->
            receive after ?POLL_INTERVAL_MS -> await(Module, Polls - 1) end;
        _ ->
            ok
    end.
