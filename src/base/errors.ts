/** How an error is reported: `rpc` is the JSON-RPC code (ours range from -32000 to -32099) and `http` is the HTTP status. */
export interface ErrorFacts {
  rpc: number
  http: number
  /** Whether retrying the same request later may succeed. */
  retryable: boolean
  /** Exit code of `p2p` (default: 1). 2: usage or configuration; 75: temporary failure; 77: permission denied; 78: corrupt data. */
  exit?: number
}

/**
 * The single list of all error codes. `npm run docs` copies each code's doc comment, its cause and fix, to `docs/reference/errors.md`.
 * Keep the blocks in layer order, and the codes within a block in alphabetical order.
 */
export const ERROR_CODES = {
  // config
  /**
   * A configuration value has the wrong type or is out of range.
   * @fix The message gives the file, line, column and allowed values. `p2p config check FILE` lists every problem.
   */
  P2P_CONFIG_INVALID: { rpc: -32050, http: 400, retryable: false, exit: 2 },
  /** The config file does not exist. @fix Check the path passed to `--config`. There are samples in `config/`. */
  P2P_CONFIG_NOT_FOUND: { rpc: -32050, http: 404, retryable: false, exit: 2 },
  /** A configuration key is unknown or no longer supported. @fix Use the suggested key, or remove the key. */
  P2P_CONFIG_UNKNOWN_KEY: { rpc: -32050, http: 400, retryable: false, exit: 2 },
  // cli
  /** A command, flag or argument is invalid. @fix See `p2p COMMAND --help`. */
  P2P_CLI_USAGE: { rpc: -32050, http: 400, retryable: false, exit: 2 },
  /** A prompt was cancelled with Ctrl-C or Ctrl-D. Nothing was changed. @fix Run the command again. */
  P2P_CLI_CANCELLED: { rpc: -32050, http: 400, retryable: false, exit: 130 },
  /** No node responded at the address. @fix Check the address and that the node is running: `p2p doctor`. */
  P2P_CLI_UNREACHABLE: { rpc: -32051, http: 503, retryable: true, exit: 75 },
  /** No usable credential was found. @fix Run `p2p login` on the coordinator's machine, or with its credential file. */
  P2P_CLI_NOT_LOGGED_IN: { rpc: -32052, http: 401, retryable: false, exit: 77 },
  /** Changing a system service requires root. @fix Run the `sudo` command shown in the message. */
  P2P_CLI_NOT_ROOT: { rpc: -32052, http: 403, retryable: false, exit: 77 },
  /**
   * The `p2p` command and the cluster are more than one release apart.
   * @fix Update the command, or [upgrade the cluster](older-releases.md#from-a-release-before-320).
   */
  P2P_CLI_RELEASE_UNSUPPORTED: { rpc: -32050, http: 400, retryable: false, exit: 1 },
  /** An external tool such as `systemctl` failed, or an image cannot be pulled. @fix The message includes the tool's name and output. */
  P2P_CLI_TOOL_FAILED: { rpc: -32051, http: 500, retryable: false, exit: 1 },
  // storage: vault, key file, control store
  /** The vault is closed because the node is stopping. @fix Retry after the node has restarted. */
  P2P_STORAGE_CLOSED: { rpc: -32060, http: 503, retryable: true },
  /** A watch requested a revision that is no longer retained. @fix Read the current state and watch from its revision. */
  P2P_STORAGE_COMPACTED: { rpc: -32061, http: 410, retryable: false },
  /**
   * The vault failed verification at the given offset, because of tampering or a disk fault.
   * @fix Run `p2p storage verify`. Then restore a backup with `p2p storage restore`, or truncate to the last good commit with
   * `p2p storage repair --to-seq N`.
   */
  P2P_STORAGE_DAMAGED: { rpc: -32062, http: 500, retryable: false, exit: 78 },
  /** The output file already exists. @fix Choose another path. Files are never overwritten. */
  P2P_STORAGE_EXISTS: { rpc: -32071, http: 409, retryable: false, exit: 2 },
  /**
   * A disk sync failed, so no more writes are acknowledged. At startup, the cause is a failed disk or too many open files.
   * @fix Follow the message. Acknowledged writes are intact after a restart.
   */
  P2P_STORAGE_FAILED: { rpc: -32063, http: 500, retryable: false },
  /** The disk is full, and the write was rolled back. At startup, the node exits with code 75. @fix Free some space. Writes resume automatically. */
  P2P_STORAGE_FULL: { rpc: -32064, http: 507, retryable: true, exit: 75 },
  /** A control store key is empty, too long or contains control characters. @fix Fix the caller: keys are UTF-8 paths of up to 512 bytes. */
  P2P_STORAGE_KEY_INVALID: { rpc: -32072, http: 400, retryable: false },
  /** Another process has the vault open. @fix Stop the other node, or give this node its own `state_directory`. */
  P2P_STORAGE_LOCKED: { rpc: -32066, http: 409, retryable: true, exit: 75 },
  /**
   * The vault or the backup directory does not exist.
   * @fix Check `state_directory` and `--storage`, or create the backup directory. A node creates its vault at first start.
   */
  P2P_STORAGE_NOT_FOUND: { rpc: -32073, http: 404, retryable: false, exit: 78 },
  /**
   * etcd did not confirm a write in time. The change may or may not have been stored.
   * @fix Check whether the change took effect before you repeat it.
   */
  P2P_STORAGE_OUTCOME_UNKNOWN: { rpc: -32076, http: 503, retryable: false, exit: 75 },
  /** The vault's write queue is full. @fix Retry shortly. */
  P2P_STORAGE_OVERLOADED: { rpc: -32074, http: 503, retryable: true },
  /** The vault password is too short or too long. @fix Use 8 to 100 characters. */
  P2P_STORAGE_PASSWORD_INVALID: { rpc: -32067, http: 400, retryable: false, exit: 2 },
  /**
   * Other users can access the vault, or the current user cannot write to it (wrong owner or read-only mount).
   * @fix Run `chmod 600` on the vault, or follow the message.
   */
  P2P_STORAGE_PERMISSIONS: { rpc: -32067, http: 403, retryable: false, exit: 77 },
  /** The key file has an invalid size, character or pattern. @fix Restore the key file from a backup. */
  P2P_STORAGE_PLOT_INVALID: { rpc: -32067, http: 400, retryable: false, exit: 78 },
  /**
   * The vault's key file is missing. A new key file is not generated, because it could not unlock the vault.
   * @fix Restore the key file from a backup, or unlock the vault with the password or recovery key and run `p2p storage rekey`.
   */
  P2P_STORAGE_PLOT_MISSING: { rpc: -32067, http: 400, retryable: false, exit: 78 },
  /** Other users can read the key file. @fix Run `chmod 600` on the file. If it may have been read, run `p2p storage rekey` with a new key file. */
  P2P_STORAGE_PLOT_PERMISSIONS: { rpc: -32067, http: 403, retryable: false, exit: 77 },
  /**
   * The database that holds a project's tasks did not confirm a task or an event in time. It may have stored it nevertheless.
   * @fix Try again, and see `p2p why` for that database.
   */
  P2P_STORAGE_UNAVAILABLE: { rpc: -32053, http: 503, retryable: true, exit: 75 },
  /**
   * The coordinator was restored from a backup, and its state has not been confirmed.
   * @fix Run `p2p recovery` as the coordinator's operating system user to
   * [confirm the state](docs/reference/coordinator-backups.md#confirm-the-state).
   */
  P2P_STORAGE_UNCONFIRMED: { rpc: -32075, http: 403, retryable: true, exit: 75 },
  /**
   * The key file, password or recovery key does not unlock this vault.
   * @fix Use the secret that belongs to the vault. `p2p plot info` identifies the current key file.
   */
  P2P_STORAGE_UNLOCK_FAILED: { rpc: -32068, http: 401, retryable: false, exit: 77 },
  /** The file is not a vault, or uses a newer format. @fix Check the path, or upgrade P2P Core. */
  P2P_STORAGE_UNSUPPORTED: { rpc: -32069, http: 400, retryable: false, exit: 78 },
  /** A key or value exceeds the [vault's limits](docs/internals/vault.md#limits). @fix Store less data. The vault is intended for control state. */
  P2P_STORAGE_VALUE_TOO_LARGE: { rpc: -32070, http: 413, retryable: false },
  // several coordinators and their etcd
  /** etcd is unreachable, has no quorum or rejected the request. @fix Follow the message. `p2p coordinators` shows the state of each member. */
  P2P_CLUSTER_ETCD_UNAVAILABLE: { rpc: -32078, http: 503, retryable: true, exit: 75 },
  /**
   * No coordinator is the leader at the moment. Nothing was changed.
   * @fix Retry in a few seconds. If the error persists, start the machines or the etcd cluster that the message names.
   */
  P2P_CLUSTER_NO_LEADER: { rpc: -32077, http: 503, retryable: true, exit: 75 },
  /**
   * The set of coordinators cannot be changed as requested, or the installed etcd cannot be used.
   * @fix Fix each problem that the message lists, then repeat the command.
   */
  P2P_CLUSTER_REFUSED: { rpc: -32079, http: 409, retryable: false },
  // pki
  /** The node ID or key is banned from the cluster. @fix An admin can lift the ban with `p2p nodes unban ID`. */
  P2P_PKI_BANNED: { rpc: -32016, http: 403, retryable: false, exit: 77 },
  /** The CA's signing queue is full, or the coordinator is stopping. @fix Nodes retry automatically. */
  P2P_PKI_BUSY: { rpc: -32019, http: 503, retryable: true, exit: 75 },
  /**
   * The coordinator could not reach the challenge port of a node that requests manual approval.
   * @fix Join with a token, or allow connections from the coordinator to the node's `challenge_port` (8802).
   */
  P2P_PKI_CHALLENGE_FAILED: { rpc: -32010, http: 403, retryable: true },
  /**
   * The node's clock differs too much from the coordinator's for certificates to be valid.
   * @fix Correct the clock named in the message, for example with NTP.
   */
  P2P_PKI_CLOCK_SKEW: { rpc: -32011, http: 400, retryable: true },
  /**
   * The CSR is malformed or too large, uses a weak key or has an invalid signature.
   * @fix Let the node generate the CSR, and upgrade P2P Core on that node.
   */
  P2P_PKI_CSR_REJECTED: { rpc: -32010, http: 403, retryable: false },
  /** The node ID belongs to another key. @fix Choose another `node_id`, or run `p2p nodes remove ID` if the old machine is gone. */
  P2P_PKI_NODE_ID_TAKEN: { rpc: -32012, http: 409, retryable: false },
  /** The nonce is unknown, already used, older than 60 s or from another connection. @fix Nodes retry automatically with a new nonce. */
  P2P_PKI_NONCE_INVALID: { rpc: -32014, http: 403, retryable: true },
  /** The node is waiting for approval. @fix Run `p2p nodes pending`, then `p2p nodes approve ID`. */
  P2P_PKI_PENDING: { rpc: -32013, http: 202, retryable: true, exit: 75 },
  /**
   * The join proof is invalid, or its nonce is used or expired. On renewal: the coordinator has no record of the certificate, because it was
   * [restored from an older backup](docs/reference/certificates.md#after-a-restore).
   * @fix Join again; after a restore, the node does so automatically. If you use a shared key file, compare `p2p plot info` on both machines.
   */
  P2P_PKI_PROOF_REJECTED: { rpc: -32014, http: 403, retryable: false, exit: 77 },
  /** An admin rejected the join request. @fix Contact the admin. Restarting the node submits a new request with a new key. */
  P2P_PKI_REJECTED: { rpc: -32014, http: 403, retryable: false, exit: 77 },
  /** No such join request is pending. @fix List the requests with `p2p nodes pending`. */
  P2P_PKI_REQUEST_UNKNOWN: { rpc: -32015, http: 404, retryable: false },
  /**
   * The certificate was revoked.
   * @fix To readmit the node, approve it or give it a new join token. If `p2p` refuses a server, use the address of a current coordinator.
   */
  P2P_PKI_REVOKED: { rpc: -32016, http: 403, retryable: false, exit: 77 },
  /** A CA rotation is already in progress. @fix Check its progress with `p2p ca rotate status`. */
  P2P_PKI_ROTATION_RUNNING: { rpc: -32012, http: 409, retryable: false },
  /** The CA rotation is waiting for the listed nodes. @fix Start those nodes, or continue without them: `p2p ca rotate finish --force`. */
  P2P_PKI_ROTATION_WAITS: { rpc: -32012, http: 409, retryable: false },
  /** The join token has expired. @fix Run `p2p token create`. */
  P2P_PKI_TOKEN_EXPIRED: { rpc: -32017, http: 403, retryable: false, exit: 77 },
  /** The join token is malformed, unknown, revoked or for another role. @fix Copy the complete token from `p2p token create`. */
  P2P_PKI_TOKEN_INVALID: { rpc: -32017, http: 403, retryable: false, exit: 77 },
  /** The join token has no uses left. @fix Run `p2p token create`, with `--uses` to admit several nodes. */
  P2P_PKI_TOKEN_USED_UP: { rpc: -32017, http: 403, retryable: false, exit: 77 },
  /**
   * The server at this address does not match the join token, key file or stored root certificate.
   * @fix Check the address. If the cluster was recreated, delete this node's vault and join again.
   */
  P2P_PKI_UNTRUSTED_COORDINATOR: { rpc: -32018, http: 403, retryable: false, exit: 77 },
  // transport
  /** The connection to the peer closed before the response arrived. The call may have run. @fix Retry if the call is safe to run twice. */
  P2P_TRANSPORT_CHANNEL_CLOSED: { rpc: -32001, http: 503, retryable: true },
  /**
   * The peer's certificate is expired, untrusted or revoked, or belongs to another node or cluster.
   * @fix Check the address, the peer's certificate and both clocks.
   */
  P2P_TRANSPORT_IDENTITY_MISMATCH: { rpc: -32002, http: 403, retryable: false },
  /** The node cannot bind the address: it is not local, or permission was denied. @fix Check `bind_address`. Ports below 1024 need privileges. */
  P2P_TRANSPORT_LISTEN_FAILED: { rpc: -32007, http: 500, retryable: false, exit: 2 },
  /**
   * Another machine is already connected with this node's identity, which indicates a cloned disk.
   * @fix Give the clone another `node_id`, or let it replace the original with `p2p nodes approve ID`.
   */
  P2P_TRANSPORT_NODE_COPIED: { rpc: -32009, http: 403, retryable: false },
  /** The send queue for a slow peer is full. @fix Retry later with fewer concurrent calls. */
  P2P_TRANSPORT_OVERLOADED: { rpc: -32003, http: 503, retryable: true },
  /** Another process is using the port. @fix Stop that process, or choose another `port`. */
  P2P_TRANSPORT_PORT_TAKEN: { rpc: -32004, http: 500, retryable: true, exit: 75 },
  /**
   * The peer rejected the channel: this node's certificate is missing, expired, revoked or from another cluster, or the protocol versions
   * differ.
   * @fix The message includes the peer's reason. Renew the certificate or join again.
   */
  P2P_TRANSPORT_REFUSED: { rpc: -32008, http: 403, retryable: false },
  /** A request body or message exceeds its size limit. @fix Send less data per request. */
  P2P_TRANSPORT_TOO_LARGE: { rpc: -32005, http: 413, retryable: false },
  /** The node did not respond at any of its addresses. @fix Check that it is running and that the firewall allows its port. */
  P2P_TRANSPORT_UNREACHABLE: { rpc: -32006, http: 503, retryable: true, exit: 75 },
  // network
  /**
   * The DNS server cannot listen: the port is in use or privileged, or the address is not local.
   * @fix Change `dns_port` or `dns_address`, or disable DNS with `dns_port: 0`.
   */
  P2P_NETWORK_DNS_UNAVAILABLE: { rpc: -32024, http: 500, retryable: true, exit: 75 },
  /** The node cannot be removed because it is still running. @fix Stop it first. If its machine is compromised, run `p2p nodes revoke ID`. */
  P2P_NETWORK_NODE_ALIVE: { rpc: -32022, http: 409, retryable: false },
  /** No member has this node ID. @fix See `p2p nodes`. The message suggests similar IDs. */
  P2P_NETWORK_NODE_UNKNOWN: { rpc: -32021, http: 404, retryable: false },
  /** The node's record is malformed, so it was not published. @fix Correct the node's labels and advertised address. */
  P2P_NETWORK_RECORD_INVALID: { rpc: -32023, http: 400, retryable: false },
  // cache
  /**
   * `redis_url` is malformed, or has an invalid scheme, hostname, database number or credential encoding. The message never includes the URL.
   * @fix Use `redis[s]://[[user]:password@]host[:port][/database]`, and percent-encode special characters.
   */
  P2P_CACHE_URL_INVALID: { rpc: -32050, http: 400, retryable: false, exit: 2 },
  // service and JSON-RPC (JSON-RPC 2.0 section 5.1)
  /** The caller's role does not permit this action. @fix Sign in with the role named in the message. */
  P2P_RPC_ACCESS_DENIED: { rpc: -32030, http: 403, retryable: false, exit: 77 },
  /** The request has no valid credential. @fix Run `p2p login` and use `curl -K`, or present a node certificate. */
  P2P_RPC_AUTHENTICATION_REQUIRED: { rpc: -32031, http: 401, retryable: false, exit: 77 },
  /** The caller cancelled the call or disconnected. @fix No action is needed. */
  P2P_RPC_CANCELLED: { rpc: -32032, http: 499, retryable: true },
  /**
   * The circuit breaker is open because recent calls to this method on this node failed. The call did not run.
   * @fix Retry after the delay in the message, and check the service's log on that node.
   */
  P2P_RPC_CIRCUIT_OPEN: { rpc: -32039, http: 503, retryable: true, exit: 75 },
  /** The call timed out. @fix Retry, or increase `--timeout`. */
  P2P_RPC_DEADLINE_EXCEEDED: { rpc: -32033, http: 504, retryable: true, exit: 75 },
  /** An internal error occurred in P2P Core or the service. @fix Search the node's log for the response's trace ID. */
  P2P_RPC_INTERNAL: { rpc: -32603, http: 500, retryable: false },
  /** The parameters do not match the method's schema. @fix The message lists each problem. See `p2p call SERVICE/METHOD --help`. */
  P2P_RPC_INVALID_PARAMS: { rpc: -32602, http: 400, retryable: false, exit: 2 },
  /**
   * The JSON-RPC request has an invalid envelope or ID, is nested too deeply, or is too large a batch.
   * @fix Follow [JSON-RPC 2.0](docs/reference/jsonrpc.md), with at most 32 levels of nesting and 50 requests per batch.
   */
  P2P_RPC_INVALID_REQUEST: { rpc: -32600, http: 400, retryable: false },
  /** The service returned a result that violates its own schema. @fix Fix the method or its schema. */
  P2P_RPC_INVALID_RESULT: { rpc: -32603, http: 500, retryable: false },
  /** The method does not exist. @fix See `p2p services`. The message suggests similar names. */
  P2P_RPC_METHOD_NOT_FOUND: { rpc: -32601, http: 404, retryable: false, exit: 2 },
  /** The service has no healthy instance at the call's target. @fix Check `p2p services` and `p2p nodes`. */
  P2P_RPC_NO_INSTANCE: { rpc: -32034, http: 503, retryable: true, exit: 75 },
  /** Too many calls are queued for this peer or method, or the calling node has used up its quota. @fix Retry later with fewer concurrent calls. */
  P2P_RPC_OVERLOADED: { rpc: -32038, http: 503, retryable: true, exit: 75 },
  /** The request body is not valid JSON. @fix Send UTF-8 JSON. */
  P2P_RPC_PARSE_ERROR: { rpc: -32700, http: 400, retryable: false },
  /** The caller exceeded its rate limit. @fix Wait for `Retry-After`. If the traffic is legitimate, raise `rate_limit_rpc_requests`. */
  P2P_RPC_RATE_LIMITED: { rpc: -32029, http: 429, retryable: true, exit: 75 },
  /** The method failed. The message comes from the service. @fix Search the service's log for the trace ID. */
  P2P_RPC_SERVICE_FAILED: { rpc: -32035, http: 500, retryable: false },
  /** A chain of calls or events exceeded 32 hops. @fix Look for a cycle of calls or events between services. */
  P2P_RPC_TOO_MANY_HOPS: { rpc: -32039, http: 508, retryable: false },
  /** The stream is too long to return in a single response. @fix Send `Accept: application/x-ndjson` to receive one item per line. */
  P2P_RPC_TOO_MANY_ITEMS: { rpc: -32039, http: 413, retryable: false },
  /**
   * The service's code, `manifest.json` or name is invalid. The node keeps running without the service.
   * @fix The message gives the file and line, or the field.
   */
  P2P_SERVICE_LOAD_FAILED: { rpc: -32036, http: 500, retryable: false },
  /** The service does not exist on this node. @fix See `p2p services`. */
  P2P_SERVICE_NOT_FOUND: { rpc: -32037, http: 404, retryable: false },
  /** The trace was not kept, has expired, or belongs to another project. @fix `p2p trace` lists the kept ones. */
  P2P_SERVICE_TRACE_NOT_FOUND: { rpc: -32037, http: 404, retryable: false },
  /**
   * The service requested a permission that it has not been granted.
   * @fix Grant the permission, or remove it from `permissions` in `manifest.json`.
   */
  P2P_SERVICE_PERMISSION_DENIED: { rpc: -32039, http: 403, retryable: false, exit: 77 },
  /**
   * The service loaded but did not become ready. Any previous version keeps running.
   * @fix The message gives the reason, and `p2p logs` shows the service's output.
   */
  P2P_SERVICE_START_FAILED: { rpc: -32049, http: 500, retryable: true },
  /** A task with this `id` exists, but has other parameters or another tenant. @fix Use a different `id` for different work. */
  P2P_TASK_CONFLICT: { rpc: -32054, http: 409, retryable: false },
  /** The task whose result was requested is dead or cancelled, or its result was not kept. @fix See `p2p tasks show TASK`. */
  P2P_TASK_FAILED: { rpc: -32055, http: 422, retryable: false },
  /** The task has already finished, so it cannot take a signal. @fix Read its state with `tasks.get`. */
  P2P_TASK_FINISHED: { rpc: -32056, http: 409, retryable: false },
  /**
   * A task's code has used a step, a sleep or a signal wrongly, or has exceeded a limit. The task is dead-lettered at once.
   * @fix Correct the code as the message says, deploy it, and run `p2p tasks retry`.
   */
  P2P_TASK_INVALID: { rpc: -32057, http: 422, retryable: false },
  /** The task does not exist, is no longer kept, or belongs to another project or tenant. @fix Use the ID that `later` has returned. */
  P2P_TASK_NOT_FOUND: { rpc: -32058, http: 404, retryable: false },
  /**
   * The option `transaction` is not an open transaction in a PostgreSQL of the project. Nothing was queued or published.
   * @fix Pass the connection on which the transaction runs, not a pool, and await the call before you commit.
   */
  P2P_TASK_TRANSACTION_INVALID: { rpc: -32057, http: 422, retryable: false },
  // HTTP API and access tokens
  /**
   * The password is correct, but the account requires a second factor.
   * @fix Sign in again with a code from the authenticator app, or a recovery code.
   */
  P2P_AUTH_CODE_REQUIRED: { rpc: -32040, http: 401, retryable: false, exit: 77 },
  /**
   * The name, password or code is wrong; the operator credential was replaced or belongs to another coordinator; or the link or invitation is
   * used or expired.
   * @fix An admin can issue a new invitation with `p2p users reset NAME`. For the operator credential, run `p2p login` as the coordinator's
   * operating system user, which reads the current `operator.json`.
   */
  P2P_AUTH_CREDENTIAL_INVALID: { rpc: -32040, http: 401, retryable: false, exit: 77 },
  /** The change would leave no admin who can sign in. @fix First run `p2p users add NAME --role admin`, and have that user set a password. */
  P2P_AUTH_LAST_ADMIN: { rpc: -32040, http: 409, retryable: false },
  /**
   * The OIDC sign-in expired or was started in another browser, the ID token is invalid, or its claims map to no role.
   * @fix Sign in again. If the error persists, check the coordinator's log, and compare the issuer, client and claims in `oidc` with the
   * provider's.
   */
  P2P_AUTH_OIDC_REFUSED: { rpc: -32040, http: 403, retryable: false, exit: 77 },
  /**
   * The OIDC provider is unreachable, is not the configured issuer, rejects the client, or has more than five minutes of clock skew.
   * @fix The coordinator's log gives the reason. Check `oidc`, the client secret, the clock, connectivity and `oidc.ca_file`. Password sign-in
   * still works.
   */
  P2P_AUTH_OIDC_UNAVAILABLE: { rpc: -32040, http: 502, retryable: true, exit: 75 },
  /**
   * A passkey was requested on a page opened by IP address.
   * @fix Open the dashboard by hostname, or as `https://localhost:8001/dashboard` on the coordinator's machine.
   */
  P2P_AUTH_PASSKEY_ADDRESS: { rpc: -32040, http: 400, retryable: false },
  /** The caller has no such passkey. @fix `GET /auth/account` lists the passkeys. */
  P2P_AUTH_PASSKEY_UNKNOWN: { rpc: -32040, http: 404, retryable: false },
  /**
   * The new password is too short, too long or too repetitive, or contains the user name.
   * @fix Follow the [password rules](docs/reference/authentication.md#passwords). A phrase of several words works well.
   */
  P2P_AUTH_PASSWORD_WEAK: { rpc: -32040, http: 400, retryable: false, exit: 2 },
  /** The caller has no such session. @fix `GET /auth/account` lists the open sessions. */
  P2P_AUTH_SESSION_UNKNOWN: { rpc: -32040, http: 404, retryable: false },
  /** The access token has expired. @fix Run `p2p login` again. */
  P2P_AUTH_TOKEN_EXPIRED: { rpc: -32041, http: 401, retryable: false, exit: 77 },
  /**
   * The `Authorization` header has no valid token for this cluster.
   * @fix Run `p2p login` for this cluster, and send `Authorization: Bearer TOKEN`.
   */
  P2P_AUTH_TOKEN_INVALID: { rpc: -32042, http: 401, retryable: false, exit: 77 },
  /** The access token or its session was revoked, or a refresh token was reused. @fix Run `p2p login` again. */
  P2P_AUTH_TOKEN_REVOKED: { rpc: -32043, http: 401, retryable: false, exit: 77 },
  /** A user with this name already exists. @fix Choose another name, or run `p2p users reset NAME`. */
  P2P_AUTH_USER_EXISTS: { rpc: -32040, http: 409, retryable: false },
  /** The user does not exist, or the caller signed in with the operator credential, which has no account. @fix See `p2p users list`. */
  P2P_AUTH_USER_UNKNOWN: { rpc: -32040, http: 404, retryable: false },
  /** The body, path or query does not match the route's schema. @fix The message lists each field. `/docs` shows the schemas. */
  P2P_HTTP_BODY_INVALID: { rpc: -32600, http: 400, retryable: false },
  /**
   * Only the coordinator serves this route; with several coordinators, only the leader.
   * @fix Send the request to the coordinator named in the message.
   */
  P2P_HTTP_COORDINATOR_ONLY: { rpc: -32044, http: 403, retryable: false },
  /** The body is not `application/json`. @fix Send `content-type: application/json`. */
  P2P_HTTP_MEDIA_TYPE_UNSUPPORTED: { rpc: -32045, http: 415, retryable: false },
  /** The path does not support this HTTP method. @fix Use a method from the `Allow` header. */
  P2P_HTTP_METHOD_NOT_ALLOWED: { rpc: -32046, http: 405, retryable: false },
  /** The path does not exist. @fix See `/docs`. The message suggests similar paths. */
  P2P_HTTP_NOT_FOUND: { rpc: -32601, http: 404, retryable: false },
  /** The node is starting, is waiting to join the cluster, or is retrying a module that failed to load. @fix Retry shortly, or use another node. */
  P2P_HTTP_STARTING: { rpc: -32047, http: 503, retryable: true },
  /** The node is stopping. @fix Use another node, or retry shortly. */
  P2P_HTTP_STOPPING: { rpc: -32047, http: 503, retryable: true },
  /**
   * The caller already has 32 long polls and event streams open, or 128 dashboard WebSockets.
   * @fix Close some of them, and wait for `Retry-After`.
   */
  P2P_HTTP_TOO_MANY_WATCHERS: { rpc: -32048, http: 429, retryable: true, exit: 75 },
  /**
   * The path requires a WebSocket, or the upgrade request is invalid.
   * @fix Connect with a WebSocket client over HTTP/1.1, from one of the node's own pages or with a bearer token.
   */
  P2P_HTTP_UPGRADE_REQUIRED: { rpc: -32600, http: 426, retryable: false },
  // deploy: desired state, rollouts, node plans, secrets
  /** The coordinator has no bundle with this digest. @fix Upload it again with `p2p deploy DIR`. */
  P2P_DEPLOY_ARTIFACT_UNKNOWN: { rpc: -32080, http: 404, retryable: false },
  /**
   * Another change to this service or its project is in progress.
   * @fix Wait for it to finish (see `p2p operations`), or cancel it with `p2p operations cancel ID`.
   */
  P2P_DEPLOY_BUSY: { rpc: -32081, http: 409, retryable: true, exit: 75 },
  /** Part of the deployment is missing, malformed or too large. @fix Correct the field named in the message. */
  P2P_DEPLOY_INVALID: { rpc: -32602, http: 400, retryable: false, exit: 2 },
  /** An agent's deploy or rollback was stored as a proposal. Nothing was changed. @fix A user approves it with `p2p repos approve PROJECT`. */
  P2P_DEPLOY_NEEDS_APPROVAL: { rpc: -32084, http: 409, retryable: false, exit: 3 },
  /** There is no earlier healthy generation to roll back to. @fix Find a version with `p2p history SERVICE`, and deploy it explicitly. */
  P2P_DEPLOY_NO_EARLIER: { rpc: -32082, http: 409, retryable: false },
  /**
   * A node plan is forged, is for another cluster or node, or is older than the node's current plan.
   * @fix The coordinator sends a new plan automatically. If the error persists, check the clocks, and check that no old coordinator is still
   * running after a restore.
   */
  P2P_DEPLOY_PLAN_REJECTED: { rpc: -32083, http: 403, retryable: false },
  /**
   * The change would break a running service. Nothing was changed.
   * @fix Fix the reasons listed in the message, or use `--force` where the message offers it.
   */
  P2P_DEPLOY_REFUSED: { rpc: -32084, http: 409, retryable: false },
  /** The secret does not exist. @fix Check `p2p secrets list`, and set the secret first. */
  P2P_DEPLOY_SECRET_UNKNOWN: { rpc: -32085, http: 404, retryable: false },
  /** The project has changed since the proposal was planned, or its agent was removed. @fix Ask the agent to propose it again. */
  P2P_DEPLOY_STALE_PROPOSAL: { rpc: -32084, http: 409, retryable: false },
  /** No operation has this ID. Only the last three of each kind are kept for a project, service or node. @fix See `p2p operations`. */
  P2P_DEPLOY_UNKNOWN_OPERATION: { rpc: -32086, http: 404, retryable: false },
  /** The proposal was decided or replaced, or has expired. @fix See `p2p repos`. */
  P2P_DEPLOY_UNKNOWN_PROPOSAL: { rpc: -32086, http: 404, retryable: false },
  /** The project has no connected repository, or no push to that branch has been seen. @fix See `p2p repos`. */
  P2P_DEPLOY_UNKNOWN_REPOSITORY: { rpc: -32086, http: 404, retryable: false },
  /** No service with this name is deployed. @fix See `p2p services`. Services loaded from a node's own directory are not deployments. */
  P2P_DEPLOY_UNKNOWN_SERVICE: { rpc: -32086, http: 404, retryable: false },
  // service bundles and their storage
  /** Another client is writing this artifact, or too many uploads are open. @fix Retry later. The upload resumes where it stopped. */
  P2P_ARTIFACT_BUSY: { rpc: -32087, http: 409, retryable: true, exit: 75 },
  /** The data does not match the declared digest and was discarded. @fix Run `p2p deploy DIR` again. Nodes try another source automatically. */
  P2P_ARTIFACT_DIGEST_MISMATCH: { rpc: -32088, http: 400, retryable: false },
  /**
   * The disk is full, the artifact store has reached its limit, or the project has used its share of it. The partial data was discarded.
   * @fix Free some space, remove unused services, reduce bundle sizes or raise `artifact_store_max_mb`. Old versions are deleted automatically.
   */
  P2P_ARTIFACT_NO_ROOM: { rpc: -32089, http: 507, retryable: true },
  /** The part does not start at the upload's current offset. @fix Resume at `details.offset`. */
  P2P_ARTIFACT_OFFSET_MISMATCH: { rpc: -32090, http: 409, retryable: false },
  /**
   * A bundle exceeds 256 MiB, an image layer is too large, or an upload exceeds its declared size.
   * @fix Exclude files with `files` in `manifest.json`, or split the layer.
   */
  P2P_ARTIFACT_TOO_LARGE: { rpc: -32005, http: 413, retryable: false, exit: 2 },
  /**
   * No node could supply the artifact. The message gives each node's reason.
   * @fix The node retries automatically. Check that the coordinator is running, or deploy the version again.
   */
  P2P_ARTIFACT_UNAVAILABLE: { rpc: -32091, http: 503, retryable: true, exit: 75 },
  /** This node has no artifact or upload with this digest. @fix Upload it with `p2p deploy DIR`. */
  P2P_ARTIFACT_UNKNOWN: { rpc: -32092, http: 404, retryable: false },
  /** The bundle is truncated or corrupt. @fix Fetch or upload it again. If the error persists, pack it again. */
  P2P_BUNDLE_DAMAGED: { rpc: -32093, http: 400, retryable: false },
  /**
   * An imported package is not installed, or does not match `package-lock.json`.
   * @fix Run `npm install` or `npm ci` in the service's folder. The message names the package.
   */
  P2P_BUNDLE_DEPENDENCY: { rpc: -32094, http: 400, retryable: false, exit: 2 },
  /**
   * The bundle contains a link, a device, or a path that escapes the bundle or is not portable.
   * @fix Discard the bundle. Pack the folder with `p2p deploy`, which names the offending file.
   */
  P2P_BUNDLE_ENTRY_FORBIDDEN: { rpc: -32095, http: 400, retryable: false },
  /** The folder cannot be packed as a service. @fix The message names the file and the fix. */
  P2P_BUNDLE_FOLDER_INVALID: { rpc: -32096, http: 400, retryable: false, exit: 2 },
  /** The file is not a P2P Core bundle, or is not in canonical form. @fix Pack it with `p2p deploy DIR` from the same release of P2P Core. */
  P2P_BUNDLE_INVALID: { rpc: -32097, http: 400, retryable: false },
  /**
   * The bundle was not signed by a coordinator of this cluster, or the signing certificate is expired or revoked.
   * @fix Deploy the version again to have it re-signed.
   */
  P2P_BUNDLE_SIGNATURE_INVALID: { rpc: -32098, http: 403, retryable: false },
  /**
   * The bundle exceeds a [limit](docs/internals/bundle.md#limits) on file count, file size or unpacked size.
   * @fix The message names the file and the limit. Exclude files with `files` in `manifest.json`.
   */
  P2P_BUNDLE_TOO_LARGE: { rpc: -32005, http: 413, retryable: false, exit: 2 },
  // gateways and hosts
  /** A custom certificate or its key is unusable. @fix The message gives the reason and explains how to convert the files. */
  P2P_GATEWAY_CERTIFICATE_INVALID: { rpc: -32602, http: 400, retryable: false, exit: 2 },
  /** The value is not a valid host. @fix Use a form such as `shop.example`, `shop.example/docs`, `*.shop.example` or an IP address. */
  P2P_GATEWAY_HOST_INVALID: { rpc: -32602, http: 400, retryable: false, exit: 2 },
  /** The host routes to another service. @fix Reassign it with `p2p hosts set HOST --service NAME`. */
  P2P_GATEWAY_HOST_TAKEN: { rpc: -32099, http: 409, retryable: false },
  /** The cluster has reached its limit of hosts or gateways. @fix Remove one with `p2p hosts remove` or `p2p gateways remove`. */
  P2P_GATEWAY_LIMIT: { rpc: -32099, http: 409, retryable: false },
  /**
   * No instance of the service accepted the request within 15 s (60 s during a planned stop), or too many requests are waiting.
   * @fix Run `p2p why SERVICE` to find the cause.
   */
  P2P_GATEWAY_NO_INSTANCE: { rpc: -32099, http: 503, retryable: true, exit: 75 },
  /** A DNS provider refused a request or did not respond. @fix Follow the message, and see [DNS zones](docs/reference/zones.md). */
  P2P_GATEWAY_ZONE_FAILED: { rpc: -32099, http: 424, retryable: false },
  /** A DNS zone cannot be managed with these settings. @fix Follow the message. */
  P2P_GATEWAY_ZONE_INVALID: { rpc: -32602, http: 400, retryable: false, exit: 2 },
} as const satisfies Record<string, ErrorFacts>

export type ErrorCode = keyof typeof ERROR_CODES

/** Context such as names, locations and limits. Sent to callers, so it must never contain a secret or a stack trace. */
export type ErrorDetails = Readonly<Record<string, unknown>>

/**
 * An expected failure with a machine-readable code. The message is for users: it states what failed, where, and how to fix it if a fix is
 * known.
 */
export class P2PError extends Error {
  override readonly name: string = 'P2PError'
  readonly code: ErrorCode
  readonly details: ErrorDetails

  constructor(code: ErrorCode, message: string, details: ErrorDetails = {}, options?: { cause?: unknown }) {
    super(message, options)
    this.code = code
    this.details = details
  }

  get facts(): ErrorFacts {
    return ERROR_CODES[this.code]
  }
}

export class ConfigError extends P2PError {
  override readonly name = 'ConfigError'
}
export class CliError extends P2PError {
  override readonly name = 'CliError'
}
export class StorageError extends P2PError {
  override readonly name = 'StorageError'
}
export class PkiError extends P2PError {
  override readonly name = 'PkiError'
}
export class TransportError extends P2PError {
  override readonly name = 'TransportError'
}
export class NetworkError extends P2PError {
  override readonly name = 'NetworkError'
}
export class CacheError extends P2PError {
  override readonly name = 'CacheError'
}
export class RpcError extends P2PError {
  override readonly name = 'RpcError'
}

export class DeployError extends P2PError {
  override readonly name = 'DeployError'
}

/** Returns the code of a {@link P2PError}, or undefined for any other value: `if (codeOf(error) === 'P2P_STORAGE_FULL')`. */
export function codeOf(error: unknown): ErrorCode | undefined {
  return error instanceof P2PError ? error.code : undefined
}

/** Advice from Node.js that suggests a command-line flag, which users cannot pass to `p2p`. */
const NODE_CA_ADVICE = '; if the root CA is installed locally, try running Node.js with --use-system-ca'
const ADVICE =
  '. The certificate authority is not trusted: install its certificate on this machine or set NODE_EXTRA_CA_CERTS to its file, then restart'

/** Generic messages from `fetch` and aborted requests. The real reason is in `cause`. */
const WRAPPER_MESSAGES = new Set(['fetch failed', 'terminated', 'The operation was aborted'])

/** Returns a short message for any thrown value, for logs and wrapped errors. Never includes a stack trace and never throws. */
export function messageOf(error: unknown): string {
  try {
    if (error instanceof AggregateError && error.errors.length > 0) return error.errors.map(messageOf).join('; ')
    if (error instanceof Error && error.cause !== undefined && WRAPPER_MESSAGES.has(error.message)) {
      const cause = messageOf(error.cause)
      return cause.includes(error.message) ? cause : `${error.message}: ${cause}`
    }
    return String(error instanceof Error ? error.message : error).replace(NODE_CA_ADVICE, ADVICE)
  } catch {
    // The object cannot be converted to a string, or one of its getters throws.
    return 'unknown error (the thrown value cannot be converted to a string)'
  }
}

/** Whether a code received from another process is known to this release. */
export function isErrorCode(code: unknown): code is ErrorCode {
  return typeof code === 'string' && Object.hasOwn(ERROR_CODES, code)
}

export function deployRefusal(message: string): DeployError {
  return new DeployError('P2P_DEPLOY_REFUSED', message)
}

/** Creates the error for a mistake in a command line or a project file. */
export function usageError(message: string): CliError {
  return new CliError('P2P_CLI_USAGE', message)
}

/** A change failed in such a way that it may have taken effect, as when a server stops responding while it replaces a database. */
export class UnknownOutcome extends Error {}
