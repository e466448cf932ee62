import { NO_PASSWORD, NO_PASSWORD_ADVICE } from '../../base/services/failure-cause.ts'
import type { Finding, ProblemCause } from '../contract/problem.ts'
import type { WhyCategory } from '../contract/why-schemas.ts'

/**
 * The category that `p2p why` reports for each cause, and its remedy. A sentence is left out if the problem lacks the service, node or host
 * that the sentence names.
 */
const CAUSES: Readonly<Record<ProblemCause, readonly [category: WhyCategory, remedy: string]>> = {
  exit: [
    'exit',
    'Read the latest logs: p2p logs {service}. If the service was just deployed, roll it back: p2p rollback {service}',
  ],
  'out-of-memory': [
    'out-of-memory',
    "Raise limits.memoryMb (mem_limit in a Compose file) and redeploy, or look for a memory leak with p2p top. Only an admin can raise a project's limit. If the machine had no memory left, add memory or move a service.",
  ],
  limit: ['limit', 'Raise the limit and redeploy, or look for the cause in the logs: p2p logs {service}'],
  'health-check': ['health-check', 'Review the health check, and read the logs from that time: p2p logs {service}'],
  hung: [
    'health-check',
    'If it still does not respond, restart it: p2p restart {service}. To find out why, read what it logged last: p2p logs {service}',
  ],
  disk: [
    'disk',
    'Free up space, or enlarge the file system that holds state_directory. To see what fills it: p2p why {node}',
  ],
  certificate: ['certificate', 'Run p2p ca, and search the logs: p2p logs --grep certificate'],
  dependency: ['exit', 'Check the service that it needs with p2p why, and the connection to its node with p2p nodes'],
  lease: ['placement', 'Wait for the lease, or restore the connection to the nodes that are not responding: p2p nodes'],
  'start-failed': [
    'placement',
    'Fix the reported problem; the node retries automatically. For details: p2p services {service}',
  ],
  'bundle-missing': ['placement', 'Upload its files again: p2p deploy FOLDER'],
  placement: [
    'placement',
    'Add nodes, change the labels or reserve fewer resources. To preview the placement: p2p plan {service}',
  ],
  data: ['data', "Check which node has the service's data: p2p services {service}"],
  deploy: ['deploy', 'Fix the problem and redeploy. To see earlier versions: p2p history {service}'],
  recovery: ['placement', 'Check the restored state and confirm it: p2p recovery'],
  stopped: [
    'stopped',
    'To start it again: p2p start {service}. To show a maintenance page instead: p2p hosts pause {host}',
  ],
  unknown: ['errors', 'Check its instances: p2p services {service}. Read its logs: p2p logs {service}'],
  'calls-failing': ['errors', 'View the errors: p2p logs {service} --level WARNING'],
  moving: ['data', 'Wait for the move to finish.'],
  'data-split': [
    'data',
    'List the unused data: p2p data {service}. To use one, run p2p data restore {service} ID. Delete the set that you do not need: p2p data delete {service} ID',
  ],
  'data-outside-volume': ['data', 'Move the files into a volume: p2p data keep {service}'],
  'data-in-memory': [
    'data',
    'Give the app a database service, or a file in a volume. If its data is disposable, set "data: ephemeral".',
  ],
  'database-copies': ['data', 'To see the state of each copy: p2p db status {service}'],
  'database-lock': ['data', 'To see the sessions and their locks: p2p db status {service}'],
  'database-connections': ['limit', 'To see who holds the connections: p2p db status {service}'],
  bucket: ['data', 'To see its size and the state of each copy: p2p bucket status {service}'],
  collation: ['data', 'Rebuild the indexes, which blocks queries of one table at a time: p2p db reindex {service}'],
  'job-failed': [
    'exit',
    "Read the job's logs: p2p logs {service}. The problem ends when a run succeeds, or when you stop or remove the job.",
  ],
  'job-stuck': [
    'deploy',
    "Read the job's logs: p2p logs {service}. If it is stuck, run p2p stop {service}, and then p2p start {service}. The next run will start on schedule.",
  ],
  'node-down': [
    'node',
    'Check that the machine is running and connected; the node rejoins automatically. If it is lost, run p2p setup again with an empty machine and --replace {node}. To remove it permanently: p2p nodes remove {node}',
  ],
  'node-suspect': ['node', 'Check that the machine is running and connected; the node rejoins automatically.'],
  'node-left': [
    'stopped',
    'Check that the machine is running and starts P2P Core at boot. Drain the node for a planned absence, or remove it permanently: p2p nodes remove {node}',
  ],
  'node-silent': ['node', 'Test the connection: p2p ping {node}. Read its log: p2p logs --node {node} --level WARNING'],
  'node-duplicate': [
    'node',
    'Give the refused machine a different node_id and restart it. To replace the existing node with that machine instead, run: p2p nodes approve {node}',
  ],
  'engine-down': ['node', 'Start or restart Docker or Podman on {node}. To check the engine, run p2p doctor there.'],
  'container-signals': ['node', 'Run sudo p2p doctor on {node}.'],
  'no-path': ['node', 'Open the port in one direction, or upgrade both nodes and a coordinator so that it can relay'],
  'indirect-path': ['node', 'Open the port in both directions if you want a direct connection'],
  clock: ['node', 'Enable time synchronisation (NTP) on both machines.'],
  'no-sandbox': ['node', 'Run p2p doctor on {node}.'],
  'open-port': ['node', 'Run p2p doctor on {node}.'],
  'needs-reboot': ['node', 'Reboot it: p2p nodes reboot {node}'],
  'docker-update': ['node', 'Drain it, install the update and reboot: p2p nodes reboot {node} --update-docker'],
  'stale-installation': ['node', 'Install the release that {node} runs, then run p2p service install there.'],
  'log-errors': [
    'errors',
    "View the errors: p2p logs --node {node} --level ERROR. View the service's errors: p2p logs {service} --level ERROR",
  ],
  'node-certificate': ['certificate', 'To see why renewal is failing, search the log of {node} for "certificate".'],
  'server-certificate': [
    'certificate',
    'On the machine that uses the certificate, check that the ACME client (such as lego or certbot) runs daily, and read its output.',
  ],
  'host-certificate': ['certificate', 'Find out why it is not renewed: p2p hosts check {host}'],
  'certificate-pending': ['certificate', 'p2p hosts check {host}'],
  'no-gateway': ['gateway', 'Check the gateways with p2p gateways, or add one: p2p gateways add NODE'],
  'gateway-down': ['gateway', 'The gateway retries automatically. For details: p2p logs --node {node} --level WARNING'],
  'gateway-crashed': ['gateway', "Check the machine's memory and the log: p2p logs --node {node} --level ERROR"],
  'gateway-outdated': [
    'gateway',
    "This is retried automatically. Check the node's disk space and its log: p2p logs --node {node} --level WARNING",
  ],
  dns: ['dns', 'Point the DNS records at your gateways: p2p hosts check {host}'],
  'service-missing': [
    'placement',
    'Deploy the service, or route the host to a different service: p2p hosts set {host} --service NAME',
  ],
  'no-instance': ['placement', 'Find the cause: p2p why {service}'],
  'requests-failing': [
    'errors',
    "View the requests: p2p logs --host {host} --level WARNING. View the service's logs: p2p logs {service}",
  ],
  'page-failing': [
    'errors',
    'Read the whole error with: p2p logs {service}. If that page is not meant to work, name another under "check"',
  ],
  'route-failing': ['errors', 'Read the log: p2p logs {service}'],
  'route-regressed': ['deploy', 'Go back to the previous version: p2p rollback {service}'],
  slow: [
    'errors',
    'The app may be waiting for something that it calls, so read its log: p2p logs {service}. If it has leaked the connections of its own pool, restart it: p2p restart {service}. For the time of each request: p2p logs --host {host}',
  ],
  'trial-failed': ['deploy', 'Read the latest logs: p2p logs {service}'],
  'tasks-dead-lettered': [
    'tasks',
    'To see why, run p2p tasks --state dead --service {service}. Once you have fixed the cause, run p2p tasks retry --all --node {node} --service {service}',
  ],
  'tasks-backlog': [
    'tasks',
    'Check that {service} is running and keeping up. To see why the tasks are waiting: p2p tasks --node {node} --service {service}',
  ],
  'tasks-on-drained-node': [
    'tasks',
    'Keep {node} running, or start it again. To see your choices, run: p2p drain {node}',
  ],
  'tasks-on-lost-node': [
    'tasks',
    'Start {node} again, and they run. If it is lost, so are they: queue that work again, and run p2p nodes remove {node}. To keep tasks safe in future, see: p2p data check',
  ],
  'tasks-unavailable': ['tasks', 'Check the database: p2p why {service}'],
  'inherited-access': ['deploy', 'Keep or remove the grants with p2p projects allow'],
  backup: ['data', 'Until this is fixed, back up manually: p2p storage backup FILE --config FILE'],
  'service-backup': ['data', 'Fix the cause, then run: p2p backups run {service}'],
  'no-service-backup': ['data', 'See how to schedule backups: p2p data check {service}'],
  'backup-beside-data': ['data', 'See how to back up to another machine: p2p data check {service}'],
  'copies-possible': ['data', 'Add the copies: p2p data protect {service}'],
  'project-limit': ['limit', "Compare the project's use with its limits: p2p projects limit PROJECT"],
  'cluster-limit': ['limit', 'Remove what is no longer used'],
  'newer-build': ['deploy', 'List the newer builds with p2p outdated'],
  'image-advisory': ['deploy', 'Update the application to a maintained release'],
  'nodejs-advisory': ['node', 'Move the nodes to a newer Node.js with p2p upgrade --nodejs'],
  repository: ['deploy', 'The repository is checked again every 30 s. For its state: p2p repos'],
  coordinator: ['node', 'To see the state of every coordinator: p2p coordinators'],
  'alert-delivery': ['errors', 'Fix the target, then test it: p2p alerts test'],
}

/** Whether the cause is a database lock or exhausted connections. Both also block the apps that use the database. */
export function isDatabaseStrain(cause: ProblemCause | undefined): boolean {
  return cause === 'database-lock' || cause === 'database-connections'
}

export function categoryOf(cause: ProblemCause): WhyCategory {
  return CAUSES[cause][0]
}

type Described = Pick<Finding, 'cause' | 'reason'>

/** Exits and errors for which their cause's usual remedy is wrong. Only the program's exit code and output tell them apart. */
const EXIT_REMEDIES: readonly [cause: ProblemCause, reason: RegExp, remedy: string][] = [
  [
    'exit',
    /^(?!.*(?:code [1-9]|killed by)).*exited with code 0\b/,
    'Find out why it has nothing more to do: p2p logs {service}. If it is meant to finish, set "once" or "cron" in p2p.yaml.',
  ],
  [
    'out-of-memory',
    /heap limit|heap out of memory/,
    'See whether its memory keeps growing, which suggests a leak: p2p top. If it needs more, add --max-old-space-size=MEGABYTES to its variable NODE_OPTIONS.',
  ],
  ['log-errors', NO_PASSWORD, `${NO_PASSWORD_ADVICE}.`],
]

export function remedyOfExit({ cause, reason = '' }: Described): string | undefined {
  return EXIT_REMEDIES.find(([code, pattern]) => code === cause && pattern.test(reason))?.[2]
}

export function remedyOf(problem: Described & Pick<Finding, 'remedy' | 'service' | 'node_id' | 'host'>): string {
  const { cause, remedy, service, node_id: node, host } = problem
  // A remedy that starts with a command is not capitalised.
  if (remedy !== undefined) return remedy.replace(/^(?!p2p )./, (first) => first.toUpperCase())
  const names: Record<string, string | undefined> = { '{service}': service, '{node}': node, '{host}': host }
  return (remedyOfExit(problem) ?? CAUSES[cause][1])
    .split('. ')
    .filter((part) => (part.match(/\{\w+\}/g) ?? []).every((key) => names[key] !== undefined))
    .join('. ')
    .replace(/\{\w+\}/g, (key) => names[key] as string)
}

/** Replaces the usual remedy where that assumes a deployment. A service in a services directory has no history, and is controlled node by node. */
export function folderRemedy(cause: ProblemCause, service: string, nodeId = 'NODE'): string | undefined {
  const restart = `p2p restart ${service} --node ${nodeId}`
  const remedies: Partial<Record<ProblemCause, string>> = {
    exit: `Read the latest logs: p2p logs ${service}. Once you have fixed its files in the services directory: ${restart}`,
    hung: `Read what it logged last: p2p logs ${service}. If it still does not respond: ${restart}`,
    limit: `Look for the cause in the logs: p2p logs ${service}. Once you have raised the limit in its manifest: ${restart}`,
  }
  return remedies[cause]
}
