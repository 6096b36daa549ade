import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import * as api from "./api.js";
import { text } from "./format.js";
import { nextHistory } from "./history.js";
import { useLoaded } from "./hooks.js";
import { Console } from "./pages/console.jsx";
import { Indexes } from "./pages/indexes.jsx";
import { Keys } from "./pages/keys.jsx";
import { Clients, SlowLog, Users } from "./pages/lists.jsx";
import { Nodes, NoLeader } from "./pages/nodes.jsx";
import { Overview } from "./pages/overview.jsx";
import { TopKeys } from "./pages/top-keys.jsx";
import { Problem, submitted } from "./parts/basics.jsx";
import "./app.css";

const PAGES = [
  ["overview", "Overview", Overview],
  ["keys", "Keys", Keys],
  ["indexes", "Indexes", Indexes],
  ["console", "Console", Console],
  ["top", "Top keys", TopKeys],
  ["clients", "Clients", Clients],
  ["slow", "Slow log", SlowLog],
  ["nodes", "Nodes", Nodes],
  ["users", "Users", Users],
];

const Title = () => (
  <h1>
    <img src="dashboard/icon.svg" alt="" />
    FerricStore
  </h1>
);

function App() {
  const [attempt, setAttempt] = useState(0);
  return <Entrance key={attempt} again={() => setAttempt(attempt + 1)} />;
}

function Entrance({ again }) {
  const { data: user, error } = useLoaded(() => api.command(["ACL", "WHOAMI"]));
  const logOut = () => {
    api.forget();
    again();
  };
  if (!error) return user && <Dashboard user={text(user)} logOut={logOut} />;
  const reasons = {
    NOAUTH: "",
    WRONGPASS: "Wrong user or password.",
    NOPERM: `This user is not an administrator. ${error.message}`,
  };
  const reason = reasons[error.message.split(" ")[0]];
  const logIn = ({ user, password }) => {
    if (password) api.remember(user, password);
    again();
  };
  return (
    <form class="card login" onSubmit={submitted(logIn)}>
      <Title />
      <Problem error={reason ?? error} />
      {reason !== undefined && (
        <>
          <label>
            User
            <input name="user" placeholder="default" autocomplete="username" autocapitalize="off" />
          </label>
          <label>
            Password or token
            <input name="password" type="password" autocomplete="current-password" required />
          </label>
        </>
      )}
      <button type="submit">{reason === undefined ? "Try again" : "Log in"}</button>
    </form>
  );
}

function Dashboard({ user, logOut }) {
  const [name, query] = useHash().slice(1).split("?");
  const [current, , Page] = PAGES.find(([own]) => own === name) ?? PAGES[0];
  const { data, error } = useLoaded(nextHistory, 1000);
  const cluster = data?.figures.cluster;
  useEffect(() => {
    if (error?.status === 401) logOut();
  });
  return (
    <>
      <header>
        <Title />
        <nav>
          {PAGES.map(([own, title]) => (
            <a key={own} href={`#${own}`} aria-current={own === current ? "page" : undefined}>
              {title}
            </a>
          ))}
        </nav>
        {api.hasLogin() && (
          <button type="button" onClick={logOut}>
            Log out {user}
          </button>
        )}
      </header>
      <main>
        <Problem error={error ?? (data && trouble(data.figures))} />
        {!error && cluster?.standing === "seeking" && <NoLeader problem={cluster.problem} />}
        {data && <Page {...data} query={new URLSearchParams(query)} />}
      </main>
    </>
  );
}

function useHash() {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const follow = () => setHash(location.hash);
    follow();
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  return hash;
}

function trouble({ failure, paused, damaged_keys }) {
  if (failure) return `Writes are refused because the log failed: ${failure}. Fix the disk and restart.`;
  if (paused) return `Writes are refused: ${paused}`;
  return damaged_keys > 0 && `Damaged keys: ${damaged_keys}. FERRICSTORE.DAMAGED lists them.`;
}

render(<App />, document.getElementById("app"));
