import { join, posix } from 'node:path'
import { coerce, satisfies } from 'semver'
import { isAlias, isScalar, parseDocument, Scalar, visit } from 'yaml'
import { z } from 'zod'
import { dockerfileOf } from '../../builds/detect/detect-service.ts'
import { MIGRATES } from '../../builds/detect/migrations.ts'
import { needsBuild } from '../../builds/tool/buildable.ts'
import { text as sourceText } from '../../builds/detect/project.ts'
import { volumeName } from '../../builds/packing/image-defaults.ts'
import { withPython3 } from '../../builds/detect/procfile.ts'
import { extractSecrets, hasEmbeddedSecret, requireBuildSecret } from './build-secrets.ts'
import { INTEGER, readPlatformFile, replaceDisk, SCALAR } from './platform-file.ts'
import { addToBuild, addVariables, type Draft, isContainer, type Proposal, untilSet } from './proposal.ts'
import { runtimePins } from '../../builds/detect/runtime-pins.ts'
import { settingOf } from '../../builds/detect/settings-files.ts'

const TEXT = z.string().trim()
const KEYWORD = TEXT.toLowerCase()
const REFERENCE = z.looseObject({ name: TEXT, property: TEXT.optional(), envVarKey: TEXT.optional() })
const VARIABLE = z
  .object({
    key: TEXT,
    value: SCALAR.nullable(),
    generateValue: z.boolean(),
    sync: z.boolean(),
    fromGroup: TEXT,
    fromDatabase: REFERENCE,
    fromService: REFERENCE,
  })
  .partial()
const SERVICE = z
  .object({
    type: KEYWORD.pipe(z.enum(['web', 'worker', 'pserv', 'cron', 'workflow', 'redis', 'keyvalue'])),
    name: TEXT,
    runtime: KEYWORD,
    env: KEYWORD,
    rootDir: TEXT,
    repo: TEXT,
    buildCommand: TEXT.nullable(),
    startCommand: TEXT,
    preDeployCommand: TEXT,
    schedule: TEXT,
    dockerCommand: TEXT,
    dockerfilePath: TEXT,
    dockerContext: TEXT,
    image: z.object({ url: TEXT }),
    staticPublishPath: TEXT,
    routes: z.array(z.object({ type: KEYWORD, source: TEXT, destination: TEXT })),
    healthCheckPath: TEXT,
    numInstances: INTEGER,
    domains: z.array(TEXT),
    disk: z.object({ name: TEXT.optional(), mountPath: TEXT }),
    envVars: z.array(VARIABLE),
  })
  .partial()
  .required({ type: true, name: true })
const RESOURCES = z.object({
  services: z.array(SERVICE).default([]),
  databases: z.array(z.object({ name: TEXT, postgresMajorVersion: z.coerce.string().optional() })).default([]),
  envVarGroups: z.array(z.object({ name: TEXT, envVars: z.array(VARIABLE) })).default([]),
})
const BLUEPRINT = RESOURCES.extend({
  projects: z.array(z.object({ environments: z.array(RESOURCES.extend({ name: TEXT })) })).default([]),
})

type Service = z.infer<typeof SERVICE>
type Variable = z.infer<typeof VARIABLE>

const URL_PARTS = new Map(
  Object.entries({
    connectionString: '',
    host: '.host',
    port: '.port',
    user: '.user',
    password: '.password',
    database: '.name',
  }),
)
const CHECKOUT = '/opt/render/project/src'
const INSTALLS =
  /^(set -|corepack |yarn( --\S+)*$|(python3? -m )?(pip3?|npm|yarn|pnpm|bun|bundle|poetry|pipenv|pdm|uv|composer) (install|ci|i|sync)\b(?!.*--(prefix|cwd)))/
const DETECTED = /collectstatic|assets:(precompile|clean)|^(npm|yarn|pnpm|bun)( run)? build$/

function parseAsWritten(text: string): unknown {
  const document = parseDocument(text, { merge: true })
  if (document.errors[0]) throw document.errors[0]
  visit(document, {
    Pair(_key, pair) {
      const node = isAlias(pair.value) ? pair.value.resolve(document) : pair.value
      if (!isScalar(node)) return
      if (typeof node.value === 'number') node.value = node.source
      else if (String(pair.key) === 'value' && typeof node.value === 'boolean')
        pair.value = Object.assign(new Scalar(node.source), node === pair.value && { anchor: node.anchor })
    },
  })
  return document.toJS()
}

/** Adds the services and databases of render.yaml. */
export function addFromRender(proposal: Proposal): void {
  const { warnings } = proposal
  const blueprint = readPlatformFile(proposal, 'render.yaml', parseAsWritten, BLUEPRINT)
  if (!blueprint) return
  const chosen = blueprint.projects.flatMap(({ environments }) => {
    const one = environments.find(({ name }) => /^prod/i.test(name)) ?? environments[0]
    for (const { name } of environments.filter((each) => each !== one))
      proposal.checks.add(`the environment ${name} of render.yaml was skipped. Add it under "environments"`)
    return one ?? []
  })
  const all = [blueprint, ...chosen]
  const { stores = [], apps = [] } = Object.groupBy(
    all.flatMap(({ services }) => services),
    ({ type }) => (type === 'redis' || type === 'keyvalue' ? 'stores' : 'apps'),
  )
  const databases = new Map(
    all
      .flatMap((each) => each.databases)
      .map(({ name, postgresMajorVersion }) => [name, proposal.addDatabase('db', 'postgres', postgresMajorVersion)]),
  )
  const caches = new Map(stores.map(({ name }) => [name, proposal.addDatabase('redis', 'redis')]))
  const variablesOf = (service: Service | undefined): Variable[] => {
    const { own = [], groups = [] } = Object.groupBy(service?.envVars ?? [], ({ fromGroup }) =>
      fromGroup ? 'groups' : 'own',
    )
    const shared = groups.flatMap(({ fromGroup }) => {
      const group = all.flatMap(({ envVarGroups }) => envVarGroups).find(({ name }) => name === fromGroup)
      if (!group) warnings.add(`the variable group ${fromGroup} is not in render.yaml. Add its variables`)
      return group?.envVars ?? []
    })
    return [...own, ...shared]
  }
  for (const service of apps) {
    const draft = addService(proposal, service)
    for (const { key: name = '', ...written } of variablesOf(service)) {
      const other = written.fromService
      const original =
        other?.envVarKey === name
          ? variablesOf(apps.find((each) => each.name === other.name)).find(({ key }) => key === name)
          : undefined
      const { value, generateValue, fromDatabase, fromService } = original ?? written
      const reference = fromDatabase ?? fromService
      const database = (fromDatabase ? databases : caches).get(reference?.name ?? '')
      const part = URL_PARTS.get(reference?.property ?? '')
      if (database !== undefined && part !== undefined) {
        addVariables(draft, { [name]: `{url:${database}${part}}` })
        if (fromService && part !== '')
          warnings.add(`${database} has a password. Give ${draft.key} "{url:${database}.password}" too`)
      } else if (reference)
        proposal.warn(
          `${name} of ${draft.key} refers to ${reference.name}, and is not set. Set it, or connect the two with "uses"`,
          untilSet(draft, 'env', name),
        )
      else if (generateValue) proposal.generate(draft, name)
      else if (/^(NODE|PYTHON|RUBY|BUN)_VERSION$/.test(name)) adviseVersion(proposal, draft, name, value ?? '')
      else if (name === 'PORT' && isContainer(draft) && Number(value) > 0) draft.keys.port = Number(value)
      else proposal.importVariable(draft, name, value ?? undefined)
    }
    if (service.disk) addDisk(proposal, draft, service.disk)
  }
}

/** The project's own files are usually newer than the variable, and its lock file follows them. */
function adviseVersion(
  { folder, guesses, warnings }: Proposal,
  { keys }: Draft,
  variable: string,
  value: string,
): void {
  const runtime = (['node', 'python', 'ruby'] as const).find((each) => variable.toLowerCase().startsWith(each))
  const pins = runtime ? runtimePins(join(folder, keys.path ?? '.'), runtime) : []
  const pin = pins.find(({ shown, range = '*' }) => /^\d/.test(shown) || !satisfies(coerce(value) ?? '', range))

  if (pin) guesses.add(`Skipped ${variable}, because ${pin.file} asks for ${pin.written}`)
  else warnings.add(`${variable} has no effect. Write ${value} into .${variable.toLowerCase().replace('_', '-')}`)
}

/** The name of a script of Pipenv or PDM does not show whether it migrates. */
function expandPythonScript(folder: string, step: string): string {
  const [, tool, name] = /^(pipenv|pdm) run ([\w-]+)$/.exec(step) ?? []
  if (name === undefined) return step

  const script =
    tool === 'pipenv'
      ? settingOf(folder, 'Pipfile', `scripts.${name}`)
      : settingOf(folder, 'pyproject.toml', `tool.pdm.scripts.${name}`)
  return typeof script === 'string' ? script : step
}

function addService(proposal: Proposal, service: Service): Draft {
  const {
    type,
    name,
    runtime = service.env,
    dockerfilePath,
    dockerContext: context,
    healthCheckPath,
    routes = [],
  } = service
  const path = posix.join('.', service.rootDir ?? '.').replace(/\/$/, '')
  const folder = join(proposal.folder, path)
  const draft = proposal.add(
    name,
    { count: service.numInstances, cron: service.schedule, release: service.preDeployCommand },
    { isSite: runtime === 'static' },
  )
  const { key, keys } = draft
  if (type === 'web') draft.hosts = service.domains ?? []
  if (type === 'pserv') keys.ports = { http: 0 }
  if (healthCheckPath?.startsWith('/')) keys.health = { kind: 'http', path: healthCheckPath }
  if (service.repo !== undefined)
    proposal.warn(
      `render.yaml names a repository for ${key}. If that is not this one, correct "path"`,
      untilSet(draft, 'path'),
    )
  if (!draft.isSite) keys.grant = ['net']
  keys.command = service.dockerCommand || service.startCommand || undefined
  if (service.image) keys.image = service.image.url
  else keys.path = path
  if (runtime === 'docker') {
    draft.dockerfile = dockerfilePath ?? 'Dockerfile'
    if (dockerfilePath ?? context)
      keys.container = { build: { context, dockerfile: posix.relative(context ?? '.', draft.dockerfile) } }
  }
  if (isContainer(draft)) return draft
  if (runtime === 'elixir' || runtime === 'rust')
    proposal.warnings.add(`${key} needs ${runtime} on the nodes. Install it, or add a Dockerfile`)
  keys.release &&= withPython3(keys.release)
  keys.build = needsBuild(folder) || undefined
  addBuildCommand(proposal, draft, folder, service.buildCommand ?? '')
  if (dockerfileOf(folder) !== undefined) {
    if (keys.build) addToBuild(draft, { dockerfile: false })
    else keys.container = false
  }
  if (draft.isSite) keys.web = { files: posix.join('.', service.staticPublishPath ?? 'public') }
  for (const route of routes) {
    if (keys.web && route.type === 'rewrite' && route.source === '/*' && /^\/[\w.]+$/.test(route.destination))
      keys.web.fallback = route.destination.slice(1)
    else proposal.warnings.add(`the ${route.type} of ${route.source} in render.yaml was skipped`)
  }
  return draft
}

/** Render's build command also installs and often migrates. Here the installation is detected, and a build cannot reach the database. */
function addBuildCommand(proposal: Proposal, draft: Draft, folder: string, line: string): void {
  const script = sourceText(folder, /^(?:(?:ba)?sh )?(\S+)$/.exec(line)?.[1] ?? '') || line
  const code = script.replaceAll(/(^|\s)#.*|^echo [^;&>|\n]*$/gm, '')
  if (/^\s*(if|for|while|case)\b|[(`\\]|<<|["'].*[;&].*["']/m.test(code)) {
    proposal.warn(
      `the buildCommand of ${draft.key} was replaced with the detected build. Put any further steps in "build.command"`,
      untilSet(draft, 'build'),
    )
    return
  }
  const steps = code
    .split(/&&|[;\n]/)
    .map((step) => withPython3(expandPythonScript(folder, step.trim())))
    .filter(Boolean)
  const isInFolder = (index: number): boolean => !steps.slice(0, index).some((step) => step.startsWith('cd '))
  const { release = [], build = [] } = Object.groupBy(steps, (step, index) =>
    !isInFolder(index) ? 'build' : INSTALLS.test(step) ? 'install' : MIGRATES.test(step) ? 'release' : 'build',
  )

  if ([...release, ...build].some(hasEmbeddedSecret)) {
    proposal.warn(
      `the buildCommand of ${draft.key} seems to contain a secret, so it was replaced with the detected build. Put any further steps in "build.command" or "release", with $NAME in place of the secret. List NAME in "build.secrets" or "secrets", and run: p2p secrets set ${proposal.name}/NAME`,
      untilSet(draft, 'build'),
    )
    return
  }

  if (release.length > 0) {
    const { command, names } = extractSecrets(release.join(' && '))
    draft.keys.release = [command, draft.keys.release].filter(Boolean).join(' && ')
    for (const name of names) proposal.importVariable(draft, name, undefined)
  }
  if (build.every((step) => DETECTED.test(step))) return

  const { command, names } = extractSecrets(build.join(' && '))
  draft.keys.build = true
  addToBuild(draft, { command })
  for (const name of names) requireBuildSecret(proposal, draft, name)
}

function addDisk(proposal: Proposal, draft: Draft, { name = 'data', mountPath }: NonNullable<Service['disk']>): void {
  // Services share a volume of the same name, but never a disk.
  const volume = volumeName(`${draft.key}-${name}`)
  const inside = posix.relative(posix.join(CHECKOUT, draft.keys.path ?? ''), mountPath)
  if (isContainer(draft)) draft.keys.volumes = [`${volume}:${mountPath}`]
  else {
    replaceDisk(proposal, draft, volume, mountPath)
    if (/^(?!\.\.)./.test(inside)) draft.keys.volumes = [`${volume}:${inside}`]
  }
}
