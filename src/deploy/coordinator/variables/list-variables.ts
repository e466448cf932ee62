import { ownValue } from '../../../base/json/own-value.ts'
import { escapePlaceholders } from '../../../runtime/index.ts'
import type { Manifest } from '../../../service/index.ts'
import type { Deployment } from '../../contract/deployment.ts'
import type { ListedVariable, ProjectVariables, StoredVariable } from '../../contract/project-variables.ts'
import { deploymentOf } from '../../plan/index.ts'
import { secretBehind } from '../../plan/secret-variables.ts'
import type { ProjectNeeds } from '../projects/project-needs.ts'
import { plansOf } from '../projects/project-services.ts'
import { runningRevision, settledDeployment } from '../projects/revisions.ts'
import { composeNames, hasEnvironment, inheritedBy, namesIn } from './inheritance.ts'
import { sharedVariables, storedVariables, variableSetOf } from './stored-variables.ts'

type Value = Pick<ListedVariable, 'source' | 'value' | 'isSecret' | 'secret' | 'isOutdated'>
type Row = ListedVariable & Record<'services' | 'overriddenIn' | 'pendingIn', string[]>

/** The list comes from the deployments that run, not from what was requested, so no failure can make it disagree with them. */
export function listVariables(needs: ProjectNeeds, project: string): ReturnType<ProjectVariables['list']> {
  const { state, records, artifacts } = needs
  const own = storedVariables(needs, project)
  const stored = [...rowsOf(own, 'project'), ...rowsOf(sharedVariables(needs, project, own), 'previews')]
  const wanted = variableSetOf(needs, project)
  const { removedSecrets = {} } = records.get(project)
  const hasBeenSecret = (name: string): boolean =>
    Object.hasOwn(wanted.secrets, name) ||
    (!Object.hasOwn(wanted.env, name) && Object.hasOwn(removedSecrets, `${project}/${name}`))
  const others = new Map<string, ListedVariable>()
  const plans = plansOf(project, state.plans())
  const { basedOn, number = 0 } = runningRevision(records.revisions(project), plans)?.revision ?? {}
  const filed = records
    .revisions(project)
    .flatMap((each) => (each.number >= (basedOn ?? number) ? each.deployments : []))
  for (const deployment of plans.map((plan) => settledDeployment(plan) ?? deploymentOf(plan))) {
    const { service } = deployment
    const artifact = artifacts.get(deployment.artifact)
    if (artifact && needs.isDatabase(artifact)) continue
    const manifest = artifact?.manifest ?? {}
    const offered = inheritedBy(deployment, manifest, wanted)
    const runs = hasEnvironment(manifest)
    const inherited = runs ? deployment.inherited : artifact?.output && { ...offered, secrets: {} }
    const values = valuesOf(needs, { ...deployment, inherited }, manifest, filed)
    const due = new Set(runs ? namesIn(offered) : [])
    for (const row of stored) {
      const found = values.get(row.name)
      const isSame = row.secret
        ? found?.secret === row.secret
        : found?.source === 'project' && found.value === row.value
      if (isSame && !found?.isOutdated) {
        row.services.push(service)
        values.delete(row.name)
      } else if (found?.source === 'file' || found?.source === 'service') row.overriddenIn.push(service)
      else if (due.has(row.name)) row.pendingIn.push(service)
    }
    for (const [name, found] of values) {
      // A service that has not restarted yet still has the plain value of a variable that has become a secret.
      const isNowSecret = found.source === 'project' && !found.isSecret && hasBeenSecret(name)
      const value = isNowSecret ? { source: found.source, isSecret: true } : found
      const key = JSON.stringify([name, value])
      const services = [...(others.get(key)?.services ?? []), service]
      others.set(key, { name, ...value, services, ...(value.source === 'project' && { isOutdated: true }) })
    }
  }
  const byName = (a: ListedVariable, b: ListedVariable): number => Number(a.name > b.name) - Number(a.name < b.name)
  return {
    variables: [...stored, ...others.values()].sort(byName),
    forPreviews: rowsOf(storedVariables(needs, project, true), 'previews').sort(byName),
  }
}

function rowsOf(variables: readonly StoredVariable[], source: Value['source']): Row[] {
  return variables.map((each) => ({
    ...each,
    source,
    isSecret: each.secret !== undefined,
    services: [],
    overriddenIn: [],
    pendingIn: [],
  }))
}

/** Follows the precedence of `serviceVariables`, lowest first. @param filed the deployments that the file has asked for */
function valuesOf(
  { secrets }: ProjectNeeds,
  deployment: Deployment,
  manifest: Manifest,
  filed: readonly Deployment[],
): Map<string, Value> {
  const { service, env = {}, inherited, secretVersions = {} } = deployment
  const { exec, container, web } = manifest
  const values = new Map<string, Value>()
  const setPlain = (name: string, source: Value['source'], value: string): void =>
    void values.set(name, { source, value, isSecret: false })
  const setSecret = (name: string, source: Value['source'], secret?: string): void => {
    const isOutdated = secret !== undefined && secretVersions[secret] !== secrets.version(secret)
    values.set(name, { source, secret, isSecret: true, ...(isOutdated && { isOutdated }) })
  }
  if (web && (exec ?? container?.portVariables)) {
    setPlain('PORT', 'node', '{port}')
    setPlain('HOST', 'node', exec ? '127.0.0.1' : '0.0.0.0')
  }
  const ofCompose = composeNames(deployment, manifest, (name) => secrets.value(name, secretVersions[name] ?? 0))
  for (const name of ofCompose) setSecret(name, 'file')
  const written = { ...container?.env, ...manifest.env }
  for (const [name, text] of Object.entries({ ...exec?.env, ...written })) {
    const secret = ownValue(deployment.secrets, /^\{secret:([\w.-]+)\}$/.exec(text)?.[1] ?? '')
    if (secret !== undefined) setSecret(name, 'file', secret)
    else setPlain(name, Object.hasOwn(written, name) || escapePlaceholders(text) !== text ? 'file' : 'default', text)
  }
  for (const [name, value] of Object.entries(inherited?.env ?? {}))
    if (!ofCompose.includes(name)) setPlain(name, 'project', value)
  for (const [name, secret] of Object.entries(inherited?.secrets ?? {}))
    if (!ofCompose.includes(name)) setSecret(name, 'project', secret)
  for (const [name, value] of Object.entries(env)) {
    const isFiled = !container?.compose && filed.some((each) => each.service === service && each.env?.[name] === value)
    const secret = secretBehind(deployment, name)
    if (secret === undefined) setPlain(name, isFiled ? 'file' : 'service', value)
    else setSecret(name, isFiled ? 'file' : 'service', secret)
  }
  return values
}
