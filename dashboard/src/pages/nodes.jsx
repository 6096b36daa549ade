import * as api from "../api.js";
import { count, seconds, size } from "../format.js";
import { useLoaded } from "../hooks.js";
import { Card, Facts, Problem, Table } from "../parts/basics.jsx";
import { Slots } from "../parts/slots.jsx";

/** Each refresh asks every node for its status. */
const PAUSE_MS = 2000;

/** Only the node that leads lets anybody in, so that is this one. */
export function Nodes({ figures: { cluster, node, version, uptime_ms, durability, io, shards } }) {
  const { data, error } = useLoaded(api.nodes, PAUSE_MS);
  const single = [{ name: node, role: "single server", version }];
  const others = data?.groups?.filter(({ own }) => own !== "true") ?? [];
  const isSharded = hasGroups(data);
  const note = cluster
    ? data && tolerance(ownSubject(data), data)
    : "This is a single server. Set FERRICSTORE_CLUSTER_NODES to run a cluster.";
  return (
    <>
      <Problem error={error} />
      {data?.faults?.length > 0 && <Faults faults={data.faults} isSharded={isSharded} />}
      {isSharded && <Groups groups={data.groups} />}
      {isSharded && <Slots groups={data.groups} />}
      <Card title="Nodes" note={note}>
        <NodeTable nodes={cluster ? data?.nodes : single} />
        {cluster && (
          <Facts
            facts={{
              "Cluster version": cluster.cluster_version,
              Term: count(cluster.term),
              "Last log index": count(cluster.last),
              "Commit index": count(cluster.agreed),
            }}
          />
        )}
      </Card>
      {others.map((group) => (
        <Card key={group.id} title={`Nodes of group ${group.id}`} note={tolerance("This group", group)}>
          <NodeTable nodes={group.nodes} />
        </Card>
      ))}
      <Card title="This node">
        <Facts
          facts={{
            Version: version,
            Uptime: seconds(uptime_ms / 1000),
            Durability: durability,
            "I/O": io,
            Shards: shards,
          }}
        />
      </Card>
    </>
  );
}

const hasGroups = (report) =>
  report?.groups?.some(({ own, slot_count, split }) => own !== "true" || slot_count < 16384 || split);

const ownSubject = (report) => (hasGroups(report) ? "This node's group" : "The cluster");

/** Says so if too few of these nodes answer to elect a leader. A leader may reach nodes that this one cannot. */
function missingMajority(subject, nodes) {
  if (nodes.some(({ role }) => role === "leader")) return undefined;
  const voters = nodes.filter(({ voter }) => voter === "true");
  const available = voters.filter(({ role }) => role === "follower").length;
  if (2 * available > voters.length) return undefined;
  return `${subject} has no majority: ${available} of ${voters.length} voters available from here.`;
}

const tolerance = (subject, { nodes, tolerated_failures: failures }) =>
  missingMajority(subject, nodes) ??
  `${subject} tolerates ${failures || "no"} more ${failures === 1 ? "failure" : "failures"}.`;

/** For the top of every page, while this node knows no leader. Only the other nodes can tell why. */
export function NoLeader({ problem }) {
  const { data } = useLoaded(api.nodes, PAUSE_MS);
  const missing = data?.nodes && missingMajority(ownSubject(data), data.nodes);
  if (!missing) return <Problem error={`This node cannot serve reads or writes: ${problem ?? "it has no leader"}.`} />;
  const group = data.groups.find(({ own }) => own === "true")?.id ?? null;
  const remedy = data.faults.find((fault) => fault.kind === "no_leader" && fault.group === group)?.remedy;
  return (
    <p class="problem" role="alert">
      <b>{missing}</b> Reads and writes are refused.
      {remedy && <> Next: {withCommands(remedy)}.</>}
    </p>
  );
}

/** The server puts commands in backticks. */
const withCommands = (text) => text.split("`").map((part, at) => (at % 2 ? <code key={at}>{part}</code> : part));

const Faults = ({ faults, isSharded }) => (
  <Card title="Faults">
    {faults.map(({ group, node, reason, remedy }, at) => (
      <p key={at} class="fault">
        <b class="bad">{[isSharded && group !== null && `Group ${group}`, node, reason].filter(Boolean).join(": ")}</b>
        <br />
        Next: {withCommands(remedy)}
      </p>
    ))}
  </Card>
);

const NodeTable = ({ nodes }) => (
  <Table columns={["Node", "Role", "Zone", "Version", "#Lag", "Disk", "#Sync", "State"]} rows={nodes?.map(row)} />
);

/** The server sends booleans as text. */
function Groups({ groups }) {
  const rows = groups.map(({ id, own, slots, keys, bytes, leader, members, ready, state, nodes }) => [
    own === "true" ? `${id} (this node's)` : id,
    slots,
    typeof keys === "number" ? count(keys) : "",
    typeof bytes === "number" ? size(bytes) : "",
    leader ?? "",
    members.map((name) => <div key={name}>{name}</div>),
    <span key="state" class={ready === "true" && !nodes.some(({ problem }) => problem) ? undefined : "bad"}>
      {state}
    </span>,
  ]);
  return (
    <Card title="Groups">
      <Table columns={["Group", "Slots", "#Keys", "#Bytes", "Leader", "Members", "State"]} rows={rows} />
    </Card>
  );
}

function row({ name, role, availability_zone: zone, version, lag, disk, sync_ms, problem }) {
  const sync = typeof sync_ms === "number" ? `${sync_ms.toFixed(1)} ms` : "";
  const state = problem ? <b class="bad">{problem}</b> : "ready";
  return [name, role, zone ?? "", version ?? "", typeof lag === "number" ? count(lag) : "", disk ?? "", sync, state];
}
