import { count, seconds } from "../format.js";
import { Card, Facts, Table } from "../parts/basics.jsx";

/** Followers answer several times a second. */
const SILENT_MS = 3000;

/** Only the node that leads lets anybody in, so that is this one. */
export function Nodes({ figures: { cluster, node, version, uptime_ms, durability, io, shards } }) {
  return (
    <>
      <Card
        title="Nodes"
        note={!cluster && "This server is by itself. FERRICSTORE_CLUSTER_NODES makes a cluster of three."}
      >
        <Table
          columns={["Node", "Address", "Role", "#Last heard"]}
          rows={[[cluster?.leader ?? node, "this one", "leader", ""], ...(cluster?.peers.map(peer) ?? [])]}
        />
        {cluster && (
          <Facts
            facts={{
              Term: count(cluster.term),
              "Last frame": count(cluster.last),
              "On most nodes": count(cluster.agreed),
            }}
          />
        )}
      </Card>
      <Card title="This node">
        <Facts
          facts={{
            Version: version,
            "Open for": seconds(uptime_ms / 1000),
            Durability: durability,
            "I/O": io,
            Shards: shards,
          }}
        />
      </Card>
    </>
  );
}

function peer({ name, address, heard_ms }) {
  const role = heard_ms !== null && heard_ms < SILENT_MS ? "follower" : <b class="bad">silent</b>;
  return [name, address, role, heard_ms === null ? "never" : `${seconds(heard_ms / 1000)} ago`];
}
