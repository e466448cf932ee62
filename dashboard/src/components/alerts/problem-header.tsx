import { UNVERSIONED } from '../../../../src/bundles/contract/artifact.ts'
import { Link, type LinkProps, useParams } from '@tanstack/react-router'
import type { ReactNode } from 'react'
import type { ApiDeploymentStatus, ApiProject } from '../../../../src/api/types.ts'
import { isQuiet, type Problem } from '../../live/problems.ts'
import { splitAdvice } from '../../live/split-advice.ts'
import { useProjects } from '../../live/use-projects.ts'
import { RollBackProjectButton } from '../projects/roll-back-project.tsx'
import { useWhy } from '../../live/use-why.ts'
import { versionsOf } from '../../live/version-history.ts'
import { AlertButtons, alertNotes } from './alert-buttons.tsx'
import { MoreMenu } from '../more-menu.tsx'
import { PageHeader } from '../page-header.tsx'
import { formatCount, duration, toUnixMs, shortTime, timeOfDay } from '../format.ts'
import { reasonSentence } from './reason.ts'
import { RollBackButton, useHistory } from '../deploy/roll-back.tsx'
import { RestartButton } from '../services/service-control.tsx'
import { For, useNow } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { WhyButton } from './why.tsx'
import { useMayOperate } from '../../live/use-rights.ts'
import type { ProblemParts as Parts } from '../../../../src/telemetry/contract/problem.ts'
import { partsOf } from '../../../../src/telemetry/contract/problem-parts.ts'
import { ProblemParts } from './problem-parts.tsx'
import { KeepDataButton } from '../services/keep-data-button.tsx'

/** If a problem starts within this time after a deployment, the deployment is the likely cause. */
const AFTER_DEPLOY_MS = 3_600_000
const RECENT_LINES = 2
/** A line that was logged more than this long before a problem began is unlikely to explain it. */
const LINES_BEFORE_MS = 120_000
const OTHERS_MAX = 4
const SUPERVISION = 'Services'
/** Neither a restart nor a rollback solves these problems, and both take away the data that is in no volume. */
const BEYOND_RESTARTS: readonly Problem['cause'][] = [
  'service-backup',
  'project-limit',
  'data-outside-volume',
  'data-in-memory',
  'tasks-dead-lettered',
]

/** The instances of a service that is slow, or returns or logs errors, are healthy, so nothing suggests that a restart helps. */
const OF_HEALTHY_INSTANCES: readonly Problem['cause'][] = [
  'requests-failing',
  'calls-failing',
  'route-failing',
  'page-failing',
  'slow',
  'log-errors',
]

interface RecentDeploy {
  version: string
  atMs: number
}

/** What may fix a problem, which decides the header's buttons. */
interface Fixes {
  /** Whether a restart or a rollback can help at all. */
  mayRestartHelp: boolean
  /** The deployment that probably caused the problem. */
  deploy: RecentDeploy | undefined
  /** The project that the service belongs to. */
  owner: ApiProject | undefined
  /** Whether the remedy advises rolling that project back, and the user may do so. */
  rollsBackOwner: boolean
  suggestsRestart: boolean
  /** Whether a restart or a rollback is suggested, and the user may perform it. */
  hasSuggestion: boolean
}

interface FixProps {
  trouble: Problem
  status: ApiDeploymentStatus | undefined
  fixes: Fixes
}

/** Page header for a problem: what is wrong, for how long and why, the latest log lines, and actions to fix it. */
export function ProblemHeader(props: {
  trouble: Problem
  /** Other problems to name in the header. */
  others?: readonly Problem[]
  status: ApiDeploymentStatus | undefined
  crumb?: { to: '/nodes' | '/services'; text: string }
  /** Additional buttons. Buttons for destructive actions (`dangerousActions`) are placed at the far end. */
  actions?: ReactNode
  dangerousActions?: ReactNode
  /** Rarely used buttons, for a drop-down. If there is one, it also gets the alert's buttons and the rollback. */
  more?: ReactNode
  /** Whether to show the latest log lines. */
  hasWords?: boolean
}) {
  const { trouble, others = [], status, crumb, actions, dangerousActions, more, hasWords } = props
  const { service, node, since, tone, alert, subject, cause } = trouble
  const now = useNow()
  const why = useWhy({ service, node, host: subject.kind === 'host' ? subject.name : undefined })
  const fixes = useFixes(trouble, status)
  const { project: openProject } = useParams({ strict: false })

  // The title of a stuck job already includes its running time.
  const showsDuration = since !== undefined && cause !== 'job-stuck'
  const alertButtons = alert && <AlertButtons alert={alert} />

  return (
    <PageHeader
      title={titleOf(trouble, others)}
      tone={tone}
      isQuiet={isQuiet(trouble)}
      {...(crumb && { crumb })}
      since={showsDuration ? <For since={since} /> : undefined}
      lead={<Explanation trouble={trouble} deploy={fixes.deploy} nowMs={now} />}
      actions={
        <>
          <PageLinks trouble={trouble} openProject={openProject} />
          <KeepButton trouble={trouble} />
          <FixButtons trouble={trouble} status={status} fixes={fixes} />
          {service !== undefined && actions}
          <LogsLink trouble={trouble} fixes={fixes} nowMs={now} />
          {service === undefined && actions}
          <WhyButton why={why} />
          {more && (
            <MoreMenu>
              {alertButtons}
              <UnlikelyFixButtons trouble={trouble} status={status} fixes={fixes} />
              {more}
            </MoreMenu>
          )}
        </>
      }
      apart={
        <>
          {!more && alertButtons}
          {dangerousActions}
        </>
      }
    >
      <OtherProblems problems={others} />
      {hasWords && cause !== 'stopped' && <RecentLogLines why={why} since={since} />}
    </PageHeader>
  )
}

function useFixes({ service, cause, since, remedy }: Problem, status: ApiDeploymentStatus | undefined): Fixes {
  const mayRestartHelp = !BEYOND_RESTARTS.includes(cause)
  // If the coordinator has named the change to undo, a rollback of the service may be the wrong step.
  const knowsChange =
    cause === 'trial-failed' || splitAdvice(remedy).some((part) => typeof part !== 'string' && part.verb === 'undo')
  // The coordinator has already weighed a project's revisions, and a recent deploy against the other causes of a slow site.
  const mayBlameDeploy = mayRestartHelp && !knowsChange && cause !== 'slow' && status?.deployment.project === undefined
  const deploy = useDeployBefore(mayBlameDeploy ? status : undefined, since)
  const isOperator = useMayOperate({ service })
  const owner = useProjects().data?.find(({ services }) => services.includes(service ?? ''))

  const rollsBackOwner = isOperator && owner !== undefined && advisesRollback(remedy, owner.name)
  const suggestsRollback = rollsBackOwner || deploy !== undefined

  const suggestsRestart = !suggestsRollback && !OF_HEALTHY_INSTANCES.includes(cause) && !knowsChange

  const hasSuggestion = isOperator && mayRestartHelp && (suggestsRestart || suggestsRollback)
  return { mayRestartHelp, deploy, owner, rollsBackOwner, suggestsRestart, hasSuggestion }
}

function advisesRollback(remedy: string, project: string): boolean {
  return splitAdvice(remedy).some(
    (part) => typeof part !== 'string' && part.verb === 'rollback' && part.name === project,
  )
}

/** Several outages share one title. */
function titleOf(trouble: Problem, others: readonly Problem[]): string {
  const otherOutages = others.filter(isOutage).length
  if (isOutage(trouble) && otherOutages > 0) return `${trouble.name} and ${otherOutages} more are down`
  return escapeInvisible(trouble.headline)
}

function isOutage({ subject, impact }: Problem): boolean {
  const isServiceOrHost = subject.kind === 'service' || subject.kind === 'host'
  return isServiceOrHost && (impact === 'service-down' || impact === 'site-down')
}

/** Says what caused the problem, what else it affects, and how to fix it. */
function Explanation(props: { trouble: Problem; deploy: RecentDeploy | undefined; nowMs: number }): ReactNode {
  const { trouble, deploy, nowMs } = props
  const { name, service, since, alert } = trouble
  const affected = [...trouble.hosts, ...trouble.services].filter((one) => one !== name && one !== service)
  const notes = alert ? alertNotes(alert, nowMs) : []

  const parts = withNodes(partsOf(trouble), trouble)
  const evidence = [...parts.evidence]
  if (affected.length > 0) evidence.push(`Affected: ${listText(affected, ', ')}`)
  if (deploy && since !== undefined) evidence.push(afterDeployText(deploy, since))

  return (
    <>
      <ProblemParts parts={{ ...parts, evidence }} />
      {notes.length > 0 && <p className="muted small">{reasonSentence(notes.join(', '))}</p>}
    </>
  )
}

function afterDeployText({ version, atMs }: RecentDeploy, since: string): string {
  const deployed = version === UNVERSIONED ? 'the service' : `version ${escapeInvisible(version)}`
  return `The problem started ${duration(toUnixMs(since) - atMs)} after ${deployed} was deployed.`
}

/** Links to the project or the backups that the problem is about. */
function PageLinks({ trouble, openProject }: { trouble: Problem; openProject: string | undefined }): ReactNode {
  const { project, service, cause } = trouble
  return (
    <>
      {project !== undefined && project !== openProject && (
        <Link className="button button-main" to="/projects/$project" params={{ project }}>
          View project
        </Link>
      )}
      {service !== undefined && cause === 'service-backup' && (
        <Link className="button button-main" to="/services/$service" params={{ service }} search={{ tab: 'backups' }}>
          View backups
        </Link>
      )}
    </>
  )
}

/** Offers the first `p2p data keep` that the remedy advises. */
function KeepButton({ trouble }: { trouble: Problem }): ReactNode {
  const commands = splitAdvice(trouble.remedy).filter((part) => typeof part !== 'string')
  const keep = commands.find(({ verb }) => verb === 'data keep')
  return keep && <KeepDataButton service={keep.name} from={keep.flags['from']} appearance="main" />
}

/** Offers a restart, after the rollback of the project or the service if one is suggested. */
function FixButtons({ trouble: { service }, status, fixes }: FixProps): ReactNode {
  const { mayRestartHelp, deploy, owner, rollsBackOwner, suggestsRestart } = fixes
  if (service === undefined || !mayRestartHelp || !status || status.deployment.is_stopped) return null

  return (
    <>
      {rollsBackOwner && owner && <RollBackProjectButton project={owner} appearance="main" />}
      {!rollsBackOwner && deploy && <RollBackButton service={service} appearance="main" />}
      <RestartButton status={status} appearance={suggestsRestart ? 'main' : 'plain'} />
    </>
  )
}

/** Keeps a rollback and a restart available in the drop-down when they are not expected to help. */
function UnlikelyFixButtons({ trouble: { service, cause }, status, fixes }: FixProps): ReactNode {
  return (
    <>
      {service !== undefined && !fixes.deploy && !fixes.rollsBackOwner && <RollBackButton service={service} />}
      {cause === 'service-backup' && status && !status.deployment.is_stopped && <RestartButton status={status} />}
    </>
  )
}

/** Links to the logs at the start of the problem. It is the main button if there is no better next step. */
function LogsLink({ trouble, fixes, nowMs }: { trouble: Problem; fixes: Fixes; nowMs: number }): ReactNode {
  const { project, service, cause, since } = trouble
  const hasServiceStep =
    service !== undefined && (fixes.hasSuggestion || cause === 'service-backup' || cause === 'data-outside-volume')
  const hasBetterStep = project !== undefined || hasServiceStep

  return (
    <Link className={hasBetterStep ? 'button' : 'button button-main'} {...logsPage(trouble, fixes.owner?.name)}>
      {since === undefined ? 'Logs' : `Logs at ${shortTime(since, nowMs)}`}
    </Link>
  )
}

function logsPage({ service, node, since }: Problem, project: string | undefined): LinkProps {
  const at = since === undefined ? {} : { at: since }
  if (service === undefined) return { to: '/logs', search: { node, ...at } }
  if (project === undefined) return { to: '/logs', search: { service, ...at } }
  return { to: '/projects/$project/logs', params: { project }, search: { service, ...at } }
}

function OtherProblems({ problems }: { problems: readonly Problem[] }): ReactNode {
  if (problems.length === 0) return null

  const headlines = problems.map(({ headline }) => headline)
  return <p className="lead">Also: {listText(headlines, '; ')}.</p>
}

function RecentLogLines({ why, since }: { why: ReturnType<typeof useWhy>; since: string }): ReactNode {
  const earliestMs = toUnixMs(since) - LINES_BEFORE_MS
  const recent = why?.logs.filter(({ timestamp }) => toUnixMs(timestamp) >= earliestMs) ?? []
  // Skip the log lines in which the node reports the service's exit, because the header already shows that.
  const lines = recent.filter(({ logger_name: logger }) => logger !== SUPERVISION).slice(-RECENT_LINES)
  if (lines.length === 0) return null

  return (
    <div className="words words-short">
      {lines.map((line) => (
        <p key={`${line.timestamp}${line.message}`}>
          <span className="muted">
            {timeOfDay(line.timestamp).slice(0, 8)} {escapeInvisible(line.node_id)}
          </span>{' '}
          {escapeInvisible(line.message)}
        </p>
      ))}
    </div>
  )
}

function listText(items: readonly string[], separator: string): string {
  const more = items.length > OTHERS_MAX ? [`and ${items.length - OTHERS_MAX} more`] : []
  return [...items.slice(0, OTHERS_MAX).map(escapeInvisible), ...more].join(separator)
}

/** Adds the nodes of the affected instances to the first part. */
function withNodes(parts: Parts, { nodes, node, cause }: Problem): Parts {
  // The headline of a node's problem or a data problem already names the node.
  if (node !== undefined || nodes.length === 0 || cause === 'data' || cause === 'data-split') return parts

  const first = parts.symptom === undefined ? 'reason' : 'symptom'
  const where = nodes.length > 3 ? formatCount(nodes.length, 'node') : new Intl.ListFormat('en-GB').format(nodes)
  return { ...parts, [first]: `${parts[first]?.replace(/\.$/, '')}, on ${where}.` }
}

/** Returns the deployment made shortly before the problem started, provided that the deployment changed the version. */
function useDeployBefore(status: ApiDeploymentStatus | undefined, since: string | undefined): RecentDeploy | undefined {
  const service = status?.deployment.service ?? ''
  const history = useHistory(service, status !== undefined)
  const [current, earlier] = versionsOf(history.data ?? [])
  if (!current || !earlier || since === undefined) return undefined
  const passedMs = toUnixMs(since) - current.fromMs
  if (passedMs < 0 || passedMs > AFTER_DEPLOY_MS) return undefined
  return { version: current.entry.deployment.version, atMs: current.fromMs }
}
