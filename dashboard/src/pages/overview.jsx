import { compact, count, micros, seconds, size } from "../format.js";
import { Card, Facts, Shares, Table } from "../parts/basics.jsx";
import { Chart } from "../parts/chart.jsx";

const RATE = { rate: "commands per second" };
const LATENCY = { writeP99: "writes, p99", readP99: "reads, p99", writeP50: "writes, p50", readP50: "reads, p50" };

export function Overview({ figures, points }) {
  const now = points.at(-1);
  const slowest = Math.max(now?.readP99 ?? 0, now?.writeP99 ?? 0);
  const reads = figures.keyspace_hits + figures.keyspace_misses;
  const busiest = [...figures.commands].sort((one, other) => other[2] - one[2]).slice(0, 8);
  return (
    <>
      <Facts
        large
        facts={{
          "Commands per second": now ? compact(now.rate) : "–",
          "Latency, p99": slowest ? micros(slowest) : "–",
          Keys: count(figures.keys),
          Data: size(figures.data_bytes),
          Clients: count(figures.connections),
          "Hit rate": reads ? `${count((100 * figures.keyspace_hits) / reads)} %` : "–",
        }}
      />
      <div class="columns">
        <Card title="Operations" note="All clients, including this page.">
          <Chart points={points} lines={RATE} format={compact} />
        </Card>
        <Card title="Latency" note="From a request's arrival to its reply, including the wait for the disk.">
          <Chart points={points} lines={LATENCY} format={micros} />
        </Card>
        <Memory {...figures} />
        <Disk {...figures} />
        {figures.archive && <Archive {...figures.archive} />}
      </div>
      <Requests Reads={figures.reads} Writes={figures.writes} />
      <Card title="Commands" note="The commands with the highest total time since startup.">
        <Table
          columns={["Command", "#Calls", "#Mean time", "#Failed"]}
          rows={busiest.map(([name, calls, took, failed]) => [
            name.replace("|", " ").toUpperCase(),
            count(calls),
            micros(took / (calls || 1)),
            count(failed),
          ])}
        />
      </Card>
    </>
  );
}

function Requests(kinds) {
  const row = ([kind, { latency, seconds, executing_seconds, reading_seconds, committing_seconds }]) => {
    const requests = latency.reduce((sum, [, more]) => sum + more, 0);
    const mean = (total) => micros((total * 1e6) / (requests || 1));
    return [kind, count(requests), ...[seconds, executing_seconds, reading_seconds, committing_seconds].map(mean)];
  };
  return (
    <Card title="Requests" note="The mean time of a request since startup, and its parts. A pipeline is one request.">
      <Table
        columns={["Kind", "#Requests", "#Latency", "#Executing", "#Reading from disk", "#Committing"]}
        rows={Object.entries(kinds).map(row)}
      />
    </Card>
  );
}

function Memory({
  memory_bytes,
  max_memory,
  index_bytes,
  buffer_bytes,
  warm_bytes,
  cache_bytes,
  cold_segments,
  tier_cold_reads,
  search_memory_bytes,
  request_bytes,
  client_bytes,
  unexplained_bytes,
  memory_refusals,
}) {
  const used = memory_bytes + search_memory_bytes + request_bytes + client_bytes;
  return (
    <Card title="Memory" note={`${size(used)} of a budget of ${size(max_memory)}.`}>
      <Shares
        total={max_memory}
        parts={{
          "Hot: the open segment": buffer_bytes,
          "Warm: sealed segments": warm_bytes,
          "Cache of cold records": cache_bytes,
          Index: index_bytes,
          "Large collections": memory_bytes - index_bytes - buffer_bytes - warm_bytes - cache_bytes,
          Search: search_memory_bytes,
          "Running commands": request_bytes,
          "Client buffers and scripts": client_bytes,
        }}
      />
      <Facts
        facts={{
          "Cold segments": count(cold_segments),
          "Records read from disk": count(tier_cold_reads),
          "Unexplained memory": size(unexplained_bytes),
          "Requests refused": count(memory_refusals),
        }}
      />
    </Card>
  );
}

function Disk({ disk_bytes, live_bytes, dead_bytes, last_checkpoint_s, ...more }) {
  return (
    <Card title="Disk and compaction" note={`${size(disk_bytes)} in the data directory.`}>
      <Shares
        parts={{
          "Live records": live_bytes,
          Garbage: dead_bytes,
          "Preallocated files and checkpoints": disk_bytes - live_bytes - dead_bytes,
        }}
      />
      <Facts
        facts={{
          "Usable space": size(more.disk_usable_bytes),
          Reserve: size(more.disk_reserve_bytes),
          Compaction: more.merge_state,
          Compacted: size(more.merged_bytes),
          "Write amplification": more.write_amplification.toFixed(2),
          "Not synced yet": size(more.durable_lag_bytes),
          "Records per sync": compact(more.group_records / (more.groups || 1)),
          "Last checkpoint": last_checkpoint_s
            ? `${seconds(Math.max(Math.round(Date.now() / 1000 - last_checkpoint_s), 0))} ago`
            : "none yet",
        }}
      />
    </Card>
  );
}

function Archive({ state, role, error, restorable, lag_ms, gaps, uploaded_bytes, ...times }) {
  const ago = (time) => (time ? `${seconds(Math.max(Math.round(Date.now() / 1000 - time), 0))} ago` : "not yet");
  return (
    <Card title="Archive" note={error ?? "Continuous backup for point-in-time restore."}>
      <Facts
        facts={{
          State: state,
          Owner: { owner: "yes", copy: "no: see FERRICSTORE.TAKEOVER" }[role] ?? "not known yet",
          Lag: `${(lag_ms / 1000).toFixed(1)} s`,
          Restorable: restorable ? "yes" : "no",
          Verified: ago(times.verified_s),
          "Last snapshot": ago(times.snapshot_s),
          Gaps: count(gaps),
          Uploaded: size(uploaded_bytes),
        }}
      />
    </Card>
  );
}
