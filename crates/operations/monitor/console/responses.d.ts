// The response fields that the console uses. crates/operations/admin-api defines and documents them.

/** The response of each GET endpoint under /api. */
export interface Responses {
  changes: Changes;
  consoles: { consoles: ConsoleAddress[] };
  ensemble_clients: EnsembleClients;
  health: Health;
  history: Timeline;
  largest: Largest;
  node: Znode;
  overview: Overview;
  session: Session;
  watches: { paths: number; watches: WatchedPath[] };
  who: Who;
}

export interface Health {
  verdict: 'well' | 'warning' | 'critical';
  summary: string;
  serving: 'none' | 'reads' | 'all';
  role: string;
  since_ms: number;
  now_ms: number;
  findings: Finding[];
  members: Member[];
  ports: { purpose: string; port: number | null; protection: string }[];
}

export interface Finding {
  kind: string;
  since_ms: number;
  what: string;
  remedy: string;
}

export interface Member {
  sid: number;
  is_self: boolean;
  state: 'up' | 'joining' | 'missing' | 'unknown';
  role: string;
  since_ms: number;
  behind: number | null;
  agrees: boolean | null;
  address: string;
  client: string;
}

export interface ConsoleAddress {
  member: number | null;
  port: number | null;
  address: string | null;
  requires_https: boolean;
}

export interface Overview {
  version: string;
  edit: boolean;
  ends_sessions: boolean;
  commands: string;
  nodes: number;
  ephemerals: number;
  data_bytes: number;
  disk_bytes: number;
  sessions: number;
  outstanding: number;
  watches: number;
  connection_count: number;
  busiest: (PathLoad & { read_bytes: number; write_bytes: number })[];
  busy_paths_on: boolean;
  busy_paths: PathLoad[];
  elections?: { last_ms: number; last_leaderless_ms: number; kept: number; handed_on: number };
}

export interface PathLoad {
  path: string;
  reads: number;
  writes: number;
}

/** A time, followed by a value for each of the timeline's columns. */
export type Sample = number[];

export interface Timeline {
  columns: string[];
  samples: Sample[];
  events: Incident[];
}

export interface Incident {
  at_ms: number;
  until_ms: number | null;
  what: string;
}

export interface WatchedPath {
  path: string;
  watchers: number;
  data: number;
  children: number;
  persistent: number;
  recursive: number;
}

export interface Largest {
  searched: number;
  is_whole: boolean;
  omits_protected: boolean;
  by_data: { path: string; size: number }[];
  by_children: { path: string; size: number }[];
}

export interface MissingMember {
  member: number;
  cause: string;
}

export interface Client {
  session: string | null;
  address: string | null;
  identities: string[] | null;
  member: number | null;
  is_connected?: boolean | null;
}

export interface Usage {
  established_ms: number;
  timeout_ms: number;
  average_ms: number;
  max_ms: number;
  queued: number;
  requests: number;
  cpu_us: number;
  bytes_in: number;
  bytes_out: number;
  unsent_bytes: number;
  delayed_ms: number;
  watches: number;
  ephemerals: number;
  cpu_percent: number;
  requests_per_s: number;
  bytes_in_per_s: number;
  bytes_out_per_s: number;
}

export interface Connection extends Client, Usage {
  last_operation: string;
}

export interface EnsembleClients {
  clients: Connection[];
  members: {
    member: number | null;
    connection_count: number;
    addresses: { host: string; connections: number }[];
  }[];
  missing: MissingMember[];
}

export interface Session {
  session: string;
  is_local: boolean;
  timeout_ms: number | null;
  client: Connection | null;
  ephemeral_count: number;
  ephemerals: string[];
  watches: { path: string; kinds: string[] }[];
  is_ending: boolean;
  missing: MissingMember[];
}

export interface Who {
  path: string;
  ephemerals: (Client & { role: string; path: string; age_ms: number | null })[];
  ephemeral_count: number;
  watchers: (Client & { kind: string; path: string; connected_ms: number })[];
  watch_count: number;
  may_see_all: boolean;
  missing: MissingMember[];
}

/** Empty if the ACL hides it. */
export interface Stat {
  czxid?: string;
  mzxid?: string;
  pzxid?: string;
  ephemeralOwner?: string;
  version?: number;
  aclVersion?: number;
  dataLength?: number;
}

export interface DecodedView {
  format: 'text' | 'json' | 'protobuf' | 'hbase' | 'binary';
  text: string;
  is_cut_off: boolean;
}

export interface Value {
  encoding?: 'text' | 'base64' | 'unknown';
  data?: string | null;
  is_cut_off?: boolean;
  view?: DecodedView | null;
}

export interface Znode extends Value {
  path: string;
  may_read: boolean;
  is_ephemeral: boolean;
  stat: Stat;
  hex: string | null;
  acl: string[];
  child_count: number;
  matching: number;
  first: number;
  children: string[];
  /** One for each child. */
  child_marks?: ChildMarks[];
}

export interface ChildMarks {
  has_children: boolean;
  is_ephemeral: boolean;
}

export interface Changes {
  changes: (Change | { gap: string })[];
  older: string | null;
  known_since_ms: number | null;
  known_since_zxid: string | null;
  missing?: MissingMember[];
}

export interface Change extends Client {
  zxid: string;
  time_ms: number;
  operation: string;
  is_in_multi: boolean;
  with_session: 'closed' | 'expired' | 'operator' | null;
  size: number | null;
  version: number | null;
  is_hidden: boolean;
  before: Value | null;
  after: Value | null;
  acl_before: string[] | null;
  acl_after: string[] | null;
  difference: string[] | null;
}
