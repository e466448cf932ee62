/* Gives a Python app what an operator would: settings for production, and a lasting place for its uploads. */
import { posix } from 'node:path'
import type { AppFacts } from '../../builds/detect/app-facts.ts'
import type { ImageLayout } from '../../builds/detect/image-layout.ts'
import type { FixedSetting } from '../../builds/detect/python-facts.ts'
import { volumeName } from '../../builds/packing/image-defaults.ts'
import { addVariables, addVolume, type Draft, isContainer, isSet, type Proposal, untilSet } from './proposal.ts'

/** The start-up hook of our builds reads the variables that begin with this. */
const OVERRIDE = 'DJANGO_OVERRIDE_'
/** Wagtail checks who may download a document, so their folder must stay private. */
const WAGTAIL_PUBLIC_FOLDERS = ['images', 'original_images', 'avatar_images']

/** An image from the app's own Dockerfile lacks that hook, so the user has to edit the settings. */
const EDITS: Record<FixedSetting, string> = {
  SECRET_KEY:
    'SECRET_KEY is missing or in the repository. Make the settings read it from a variable, and add that to "secrets"',
  ALLOWED_HOSTS: 'ALLOWED_HOSTS must include your host',
  DEBUG: 'the settings may leave DEBUG on, which shows their values to visitors. Turn it off',
  MEDIA_ROOT: 'uploads need a volume at MEDIA_ROOT, such as "volumes: [media:/app/media]"',
  SERVE_STATIC:
    'nothing seems to serve the static files. Add WhiteNoise, or deploy STATIC_ROOT as a site at HOST/static',
}

interface PythonService {
  proposal: Proposal
  draft: Draft
  app: AppFacts
  image: ImageLayout | undefined
  /** The placeholder of the hostname at which visitors reach the app. */
  host: string | undefined
}

export function proposePython(service: PythonService): void {
  const { draft, app, image } = service
  if (!app.python) return

  const variables = Object.entries(app.python.env).filter(([name]) => !image?.variables.has(name))
  addVariables(draft, Object.fromEntries(variables))

  const { instanceFolder, uploadFolders, fixedSettings, mediaUrl } = app.python
  if (instanceFolder !== undefined && !app.holdsCode(instanceFolder)) keepFolder(service, 'instance', instanceFolder)
  for (const folder of uploadFolders) keepFolder(service, 'uploads', folder)

  // MEDIA_ROOT needs no other value if it already is a volume.
  const hasMediaVolume = app.framework?.volumes !== undefined || isSet(draft, 'MEDIA_ROOT')
  overrideSettings(
    service,
    fixedSettings.filter((name) => name !== 'MEDIA_ROOT' || !hasMediaVolume),
  )
  if (mediaUrl !== undefined && draft.hosts) serveMedia(service, mediaUrl)
}

/** Whether one of a service's volumes is mounted at or above a path of the app. */
export function isInVolume({ keys }: Draft, path: string, image: ImageLayout | undefined): boolean {
  const full = posix.join(image?.directory ?? '', path)
  return (keys.volumes ?? []).some((entry) => `${full}/`.startsWith(`${entry.split(':')[1]}/`))
}

function keepFolder({ proposal, draft, app, image }: PythonService, name: string, folder: string): void {
  if (isInVolume(draft, folder, image)) return

  if (app.holdsCode(folder) || posix.basename(folder) === 'static')
    proposal.warnings.add(
      `${draft.key} seems to save files in ${folder}, where a volume would hide the files of later versions. Make it use a subfolder, and add that to "volumes"`,
    )
  else if (image && image.directory === undefined)
    proposal.warnings.add(
      `${draft.key} seems to save files in ${folder}. Add "volumes: [${name}:/PATH]", with that folder's path in the image`,
    )
  else
    proposal.guesses.add(
      `${draft.key} keeps the files that it saves in the volume ${addVolume(draft, name, folder, image?.directory)}`,
    )
}

function overrideSettings({ proposal, draft, host }: PythonService, settings: readonly FixedSetting[]): void {
  const { keys } = draft
  if (settings.length === 0) return
  if (isContainer(draft) || !keys.build) {
    for (const name of settings) proposal.warnings.add(EDITS[name])
    return
  }

  const volume = keys.path === '.' ? 'media' : volumeName(`${keys.path}-media`)
  if (settings.includes('MEDIA_ROOT')) keys.volumes = [...new Set([...(keys.volumes ?? []), volume])]

  const values = { ALLOWED_HOSTS: host, DEBUG: 'false', MEDIA_ROOT: `{volume:${volume}}`, SERVE_STATIC: 'true' }
  for (const name of settings) {
    if (name === 'SECRET_KEY') proposal.generate(draft, OVERRIDE + name)
    else if (values[name] !== undefined) addVariables(draft, { [OVERRIDE + name]: values[name] })
  }
  proposal.guesses.add(`The variables that start with ${OVERRIDE} replace settings that are not fit for production`)
}

/** Uploads become public only if the app's own code says that they are. Otherwise the user decides. */
function serveMedia({ proposal, draft, app }: PythonService, url: string): void {
  const { key, keys } = draft
  const volume = keys.volumes?.map((entry) => entry.replace(/:.*/, '')).find((name) => /(^|-)media$/.test(name))
  if (volume === undefined) return

  const folders = app.dependencies.includes('wagtail') ? WAGTAIL_PUBLIC_FOLDERS : ['.']
  const served = folders.map((folder) => [posix.join(url, folder), posix.join(volume, folder)] as const)
  const serve = Object.fromEntries(served)
  const paths = Object.keys(serve).join(', ')

  if (app.python?.hasPublicMedia) {
    keys.serve = serve
    proposal.summary.add(
      `${key} serves its uploads at ${paths}, because its URLs pass MEDIA_URL to static(). That makes those files public. If they are private, remove "serve"`,
    )
    return
  }

  const entries = served.map(([path, folder]) => `${path}: ${folder}`).join(', ')
  const warning = `the uploads of ${key} stay private, so links to ${paths} respond with 404. If anyone may read all of those files, add "serve: { ${entries} }"`
  const edits = served.map(([path, folder]) => ({ service: key, path: ['serve', path], set: folder }))
  proposal.warn(warning, { fix: { label: 'Make the uploads public', edits }, ...untilSet(draft, 'serve') })
  proposal.privateUploads.push({ draft, serve, warning })
}
