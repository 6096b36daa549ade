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
  const isSharded = data?.groups?.some(({ slot_count, split }) => slot_count < 16384 || split);
  return (
    <>
      <Problem error={error} />
      {isSharded && <Groups groups={data.groups} />}
      {isSharded && <Slots groups={data.groups} />}
      <Card title="Nodes" note={!cluster && "This is a single server. Set FERRICSTORE_CLUSTER_NODES to run a cluster."}>
        <Table
          columns={["Node", "Role", "Version", "#Lag", "Disk", "#Sync", "State"]}
          rows={(cluster ? (data?.nodes ?? []) : single).map(row)}
        />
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

/** The server sends booleans as text. */
function Groups({ groups }) {
  const rows = groups.map(({ id, own, slots, keys, bytes, leader, members, ready, state }) => [
    own === "true" ? `${id} (this node's)` : id,
    slots,
    typeof keys === "number" ? count(keys) : "",
    typeof bytes === "number" ? size(bytes) : "",
    leader ?? "",
    members.map((name) => <div key={name}>{name}</div>),
    <span key="state" class={ready === "true" ? undefined : "bad"}>
      {state}
    </span>,
  ]);
  return (
    <Card title="Groups" note="The table of nodes below shows this node's group.">
      <Table columns={["Group", "Slots", "#Keys", "#Bytes", "Leader", "Members", "State"]} rows={rows} />
    </Card>
  );
}

function row({ name, role, version, lag, disk, sync_ms, problem }) {
  const sync = typeof sync_ms === "number" ? `${sync_ms.toFixed(1)} ms` : "";
  const state = problem ? <b class="bad">{problem}</b> : "ready";
  return [name, role, version ?? "", typeof lag === "number" ? count(lag) : "", disk ?? "", sync, state];
}
