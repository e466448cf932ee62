import { CLOSABLE_PORT_MIN } from '../../base/net/port-table.ts'
import { type ContainerFields, checkContainer, type ReportIssue } from './check-container.ts'
import { nestingProblem, scratchOf } from './program-folders.ts'

/** The fields of a manifest that depend on each other. `Manifest` cannot be used: its schema imports this file. */
interface CombinedFields extends ContainerFields {
  exec?: { files?: object | undefined; volumes?: Record<string, string> | undefined } | undefined
  ports?: Readonly<Record<string, number>> | undefined
  publish?: boolean | undefined
  instances?: number | undefined
  health?: { kind: string; port?: string | undefined } | undefined
  web?: { port?: string | undefined; files?: string | undefined; fallback?: string | undefined } | undefined
  scratch?: string[] | undefined
  detectedScratch?: string[] | undefined
  readOnly?: boolean | undefined
  singleton?: boolean | undefined
  update?: { order: string } | undefined
  pythonService?: true | undefined
  stopSignal?: string | undefined
  user?: string | undefined
}

/** Reports the fields of a manifest that are valid on their own, but contradict each other. */
export function checkCombinations(manifest: CombinedFields, report: ReportIssue): void {
  checkContainer(manifest, report)
  checkContainerOnlyFields(manifest, report)
  checkProgramFolders(manifest, report)
  checkExecKind(manifest, report)
  checkPython(manifest, report)
  checkProgramOnlyFields(manifest, report)
  checkReload(manifest, report)
  checkSingleton(manifest, report)
  checkPorts(manifest, report)
  checkPublish(manifest, report)
  checkInlineInstances(manifest, report)
  checkHealthPort(manifest, report)
  checkWebFiles(manifest, report)
  checkWebPort(manifest, report)
  checkHealthKind(manifest, report)
}

/** Names the section that describes the service's program. A TypeScript service or a static site has none. */
function programSectionOf({ exec, container }: CombinedFields): 'exec' | 'container' | undefined {
  if (exec) return 'exec'
  return container ? 'container' : undefined
}

/** Only a container can have privileges, or a user of the form `user:group`. */
function checkContainerOnlyFields({ exec, container, user, permissions }: CombinedFields, report: ReportIssue): void {
  if (exec && user?.includes(':')) report('user', 'must be a user name or a numeric user ID')
  if (permissions?.privileges?.length && !container) report('permissions.privileges', 'applies only to containers')
}

function checkProgramFolders(manifest: CombinedFields, report: ReportIssue): void {
  const { exec } = manifest
  if (manifest.scratch?.length && !exec)
    report(
      'scratch',
      'applies only to programs; a container has "container.tmpfs", and other services have their data directory',
    )

  if (manifest.readOnly !== undefined && !exec)
    report('readOnly', 'applies only to programs; a container has "container.readOnly"')
  else if (manifest.readOnly === false && manifest.user !== undefined)
    report('readOnly', 'cannot be false with "user", because the files belong to the node. Use "scratch"')

  const nesting = nestingProblem(Object.keys(exec?.volumes ?? {}), scratchOf(manifest))
  if (nesting !== undefined) report('exec.volumes', nesting)
}

function checkPython({ pythonService, kind = 'process', web, exec }: CombinedFields, report: ReportIssue): void {
  // Until it is built, a source has a stand-in for its command.
  if (!pythonService || exec) return

  if (kind !== 'process') report('kind', `cannot be "${kind}" for a Python service. Remove it`)
  if (web) report('web', 'does not apply to a Python service, which has only methods. Run a web app as a program')
}

function checkExecKind({ kind, exec }: CombinedFields, report: ReportIssue): void {
  if (kind === 'exec' && !exec) report('exec', 'is missing: kind "exec" needs { "command": … }')
  if (exec && kind !== undefined && kind !== 'exec') report('kind', `must be "exec" when exec is set, not "${kind}"`)
}

function checkProgramOnlyFields({ exec, container, stopSignal, user }: CombinedFields, report: ReportIssue): void {
  if (exec || container) return

  if (stopSignal !== undefined)
    report(
      'stopSignal',
      'applies only to kind "exec" or "container"; other kinds of service are stopped by calling their "cleanup" function',
    )
  if (user !== undefined)
    report('user', 'applies only to kind "exec" or "container"; other kinds run as the node\'s user')
}

function checkReload(manifest: CombinedFields, report: ReportIssue): void {
  const section = programSectionOf(manifest)
  if (!section || manifest.reload !== 'signal') return

  const files = manifest[section]?.files ?? {}
  if (Object.keys(files).length === 0) {
    report(
      `${section}.files`,
      'is missing: with "reload": "signal", the program reads its new settings from files. Define at least one file, such as { "name": "text with {config:…}" }',
    )
  }
}

function checkSingleton({ singleton, instances = 1, update, kind }: CombinedFields, report: ReportIssue): void {
  if (!singleton) return

  if (instances > 1) report('instances', 'must be 1 with "singleton": true')
  if (update?.order === 'start-first')
    report('update.order', 'cannot be "start-first" with "singleton": true, because both versions would run at once')
  if (kind === 'inline' || kind === 'thread')
    report(
      'kind',
      `cannot be "${kind}" with "singleton": true, because a singleton needs its own process: use "process"`,
    )
}

/** Port 0 asks the node to choose a free port for each instance. Any other number is fixed. */
function checkPorts(
  { ports = {}, instances = 1, permissions, exec, container }: CombinedFields,
  report: ReportIssue,
): void {
  const names = Object.keys(ports)

  const fixed = names.find((name) => ports[name] !== 0)
  if (fixed !== undefined && instances > 1)
    report(
      `ports.${fixed}`,
      `${instances} instances cannot share port ${ports[fixed]}: use port 0 or a single instance`,
    )

  if (names.length > 0 && !permissions?.net) report('ports', 'requires "permissions": { "net": true }')

  const automatic = names.find((name) => ports[name] === 0)
  if (automatic !== undefined && !exec && !container)
    report(
      `ports.${automatic}`,
      'must be the port that the service listens on; 0 is allowed only for kind "exec" or "container"',
    )
}

function checkPublish({ publish, ports = {}, exec }: CombinedFields, report: ReportIssue): void {
  if (publish === undefined) return
  if (!exec)
    return report('publish', 'is only for programs. Remove it. For a container, set container.publishOn instead')

  const fixed = Object.values(ports).filter((port) => port !== 0)
  if (fixed.length === 0) report('publish', 'has no effect, because "ports" has no fixed number. Remove it')

  const low = fixed.find((port) => port < CLOSABLE_PORT_MIN)
  if (!publish && low !== undefined)
    report('publish', `cannot close port ${low}: choose a port from ${CLOSABLE_PORT_MIN} up`)
}

function checkInlineInstances({ kind, instances = 1 }: CombinedFields, report: ReportIssue): void {
  if (kind === 'inline' && instances > 1) report('instances', 'must be 1 for kind "inline"')
}

/** A health check that connects to the service must identify exactly one of its ports. */
function checkHealthPort({ health, ports = {} }: CombinedFields, report: ReportIssue): void {
  if (!health || !['http', 'tcp', 'grpc'].includes(health.kind)) return

  const known = Object.keys(ports)
  if (known.length === 0) report('ports', `is missing: health check "${health.kind}" needs a port`)
  else if (health.port === undefined && known.length > 1) {
    report('health.port', `is missing: specify which port to check (${known.join(', ')})`)
  } else if (health.port !== undefined && !known.includes(health.port)) {
    report('health.port', `"${health.port}" is not in ports (${known.join(', ')})`)
  }
}

function checkWebFiles(manifest: CombinedFields, report: ReportIssue): void {
  const { web } = manifest
  if (!web) return

  const section = programSectionOf(manifest)
  if (section && web.files !== undefined)
    report('web.files', `cannot be combined with "${section}": the program must serve its own files`)
  if (web.fallback !== undefined && web.files === undefined)
    report('web.files', 'is missing: web.fallback needs a directory to serve from')
}

/** A program may omit `web.port` only if it has exactly one port. Other services serve requests without a port. */
function checkWebPort(manifest: CombinedFields, report: ReportIssue): void {
  const { web, ports = {} } = manifest
  if (!web) return

  const known = Object.keys(ports)
  const isRequired = programSectionOf(manifest) !== undefined && known.length !== 1
  const isValid = web.port === undefined ? !isRequired : known.includes(web.port)
  if (!isValid) report('web.port', `must name an entry in ports (${known.join(', ') || 'none defined'})`)
}

function checkHealthKind(manifest: CombinedFields, report: ReportIssue): void {
  const { health } = manifest
  const section = programSectionOf(manifest)
  if (section && (health?.kind === 'heartbeat' || health?.kind === 'method')) {
    report(
      'health.kind',
      `"${health.kind}" applies only to services with methods; for kind "${section}", use http, tcp, script or none`,
    )
  }
}
