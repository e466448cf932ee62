import { intersects, validRange } from 'semver'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { datedPackage } from './dated-packages.ts'
import { requirementsFile } from './dependencies.ts'
import { phpSite } from './php-site.ts'
import { has, names, text } from './project.ts'
import { settingOf } from './settings-files.ts'
import { uvWorkspaceOf } from '../python/local-files.ts'
import { javaParents, javaRoot } from '../workspaces/java-modules.ts'
import { pathFrom } from '../workspaces/repository.ts'

/** `files` matches the names of files that show that an app needs the runtime. `tools` are its names in asdf and mise. */
export const RUNTIMES = {
  node: { title: 'Node.js', files: /^package\.json$/, tools: ['node', 'nodejs'] },
  python: { title: 'Python', files: /^(requirements\.txt|pyproject\.toml|Pipfile)$/, tools: ['python'] },
  ruby: { title: 'Ruby', files: /^Gemfile$/, tools: ['ruby'] },
  php: { title: 'PHP', files: /^(composer\.json|index\.php)$/, tools: ['php'] },
  go: { title: 'Go', files: /^go\.mod$/, tools: ['go', 'golang'] },
  java: { title: 'Java', files: /^(pom\.xml|(build|settings)\.gradle(\.kts)?)$/, tools: ['java'] },
} as const

export type Runtime = keyof typeof RUNTIMES
/** The runtimes that come from an image. */
export type Language = Exclude<Runtime, 'node'>

export interface RuntimePin {
  file: string
  written: string
  /** A single version is cut to the part that decides compatibility. */
  shown: string
  /** The compatible versions, in npm's notation. Undefined if the text is not understood. */
  range: string | undefined
}

/** The long-term versions of Node.js, from version 4 in steps of 2. */
const LTS_NAMES = 'argon boron carbon dubnium erbium fermium gallium hydrogen iron jod krypton lithium'.split(' ')

/** Only these versions of Java keep their images. */
const JAVA_LTS = [8, 11, 17, 21, 25]

/** Returns the runtimes that a folder's build needs. */
export function runtimesOf(folder: string): Runtime[] {
  const files = [
    ...names(folder, '.'),
    ...(phpSite(folder) ? ['index.php'] : []),
    ...(requirementsFile(folder) ? ['requirements.txt'] : []),
  ]
  // Hugo has a go.mod for its themes.
  const own = files.filter((name) => name !== 'go.mod' || !files.some((each) => each.startsWith('hugo.')))
  return (Object.keys(RUNTIMES) as Runtime[]).filter((runtime) =>
    own.some((name) => RUNTIMES[runtime].files.test(name)),
  )
}

/** Lists the versions that a folder's files ask for, in their order of precedence. */
export function runtimePins(folder: string, runtime: Runtime): RuntimePin[] {
  type Source = [file: string, place?: RegExp | string]
  const own: Record<Runtime, Source[]> = {
    node: [
      ['.nvmrc'],
      ['.node-version'],
      ['package.json', 'engines.node'],
      ['package.json', 'volta.node'],
      ['package.json', 'devEngines.runtime.version'],
    ],
    python: [
      ['pyproject.toml', 'project.requires-python'],
      ['pyproject.toml', 'tool.poetry.dependencies.python'],
      ['.python-version'],
      ['runtime.txt', /^python-(\S+)/m],
      ['Pipfile', 'requires.python_version'],
    ],
    ruby: [['.ruby-version'], ['Gemfile', /^ruby[ (]+["']([^"'#]+)/m]],
    php: [['composer.json', 'require.php'], ['.php-version']],
    // Go itself enforces go.mod.
    go: [['.go-version']],
    java: [
      ['.java-version'],
      ['system.properties', /^java\.runtime\.version *= *(\S+)/m],
      ['.sdkmanrc', /^java=(\S+)/m],
    ],
  }
  const shared = RUNTIMES[runtime].tools.flatMap((tool): Source[] => [
    ['.tool-versions', new RegExp(String.raw`^${tool}[ \t]+(\S+)`, 'm')],
    ...['mise.toml', '.mise.toml'].flatMap((file) =>
      ['', '.version'].map((end): Source => [file, `tools.${tool}${end}`]),
    ),
  ])
  const isForOther = (place: unknown): boolean =>
    place === 'devEngines.runtime.version' && settingOf(folder, 'package.json', 'devEngines.runtime.name') !== 'node'
  return [...own[runtime], ...shared].flatMap(([file, place = /^[ \t]*([^#\s][^#\n]*)/m]) => {
    if (!has(folder, file) || isForOther(place)) return []
    const [found] = [
      typeof place === 'string' ? settingOf(folder, file, place) : place.exec(text(folder, file))?.[1],
    ].flat()
    return typeof found === 'string' ? { file, ...pinOf(runtime, found.trim()) } : []
  })
}

/** Lists the versions that a project's lock and build files suit. Its own tools enforce those, and a pin takes precedence. */
export function impliedPins(folder: string, runtime: Runtime): RuntimePin[] {
  const found = (file: string, pattern: RegExp, prefix = ''): RuntimePin[] => {
    const written = pattern.exec(text(folder, file))?.[1]
    return written === undefined ? [] : [{ file, ...pinOf(runtime, prefix + written) }]
  }
  if (runtime === 'go') return found('go.mod', /^go +(\d+\.\d+)/m, '>=')
  const locked = runtime === 'ruby' ? found('Gemfile.lock', /^RUBY VERSION\n +ruby ([\d.]+)/m) : []
  if (locked.length > 0) return locked
  const workspace = runtime === 'python' ? uvWorkspaceOf(folder) : undefined
  const inherited = workspace === undefined ? [] : runtimePins(workspace, runtime)
  if (inherited.length > 0) return inherited.map((pin) => ({ ...pin, file: `the workspace's ${pin.file}` }))
  const dated = datedPackage(folder, runtime)
  const isOpen = runtimePins(folder, runtime).every(({ shown }) => !/^\d/.test(shown))
  if (dated && isOpen) return [{ file: `the package ${dated.name}`, ...pinOf(runtime, dated.version) }]
  if (runtime === 'php')
    return lockedPhpNeeds(folder).flatMap(([name, range]) =>
      name === 'php' ? { file: 'composer.lock', ...pinOf(runtime, String(range)) } : [],
    )
  if (runtime !== 'java') return []
  const ofMaven = /<(?:java\.version|(?:maven\.compiler\.)?(?:release|target|source))>\s*([\d.]+)/
  const ofGradle =
    /(?:JavaLanguageVersion\.of\(|jvmToolchain\(|Compatibility[ =]+(?:JavaVersion\.VERSION_|["'])?)([\d._]+)/
  const places = ['', ...javaParents(folder).map((parent) => `${pathFrom(folder, parent)}/`)]
  const gradleFiles = [...places, 'app/'].flatMap((place) => [`${place}build.gradle`, `${place}build.gradle.kts`])
  const inRoot = (path: string): string => pathFrom(folder, `${javaRoot(folder)}/${path}`)
  const [pin] = [
    ...places.flatMap((place) => found(`${place}pom.xml`, ofMaven)),
    ...gradleFiles.flatMap((file) => found(file, ofGradle)),
    ...found(inRoot('gradle/libs.versions.toml'), /^(?:java|jdk) *= *"(\d+)"/m),
  ]
  // A toolchain needs exactly its version.
  if (pin && /LanguageVersion|jvmToolchain/.test(text(folder, pin.file))) return [pin]
  if (pin) return [{ ...pin, range: String(JAVA_LTS.find((major) => major >= Number(pin.range)) ?? pin.range) }]
  const file = inRoot('gradle/wrapper/gradle-wrapper.properties')
  const gradle = /gradle-([1-9]\d?\.(?:0|[1-9]\d?))/.exec(text(folder, file))?.[1]
  if (gradle === undefined || !intersects(gradle, '<8.5')) return []
  return [{ file, ...pinOf(runtime, intersects(gradle, '<7.3') ? '11' : '17') }]
}

/** Returns what the packages in composer.lock require, as pairs of a name and a constraint. */
export function lockedPhpNeeds(folder: string): [string, unknown][] {
  const { packages } = (tryParseJson(text(folder, 'composer.lock')) ?? {}) as {
    packages?: ({ require?: object } | null)[]
  }
  return Array.isArray(packages) ? packages.flatMap((each) => Object.entries(each?.require ?? {})) : []
}

function pinOf(runtime: Runtime, written: string): Omit<RuntimePin, 'file'> {
  if (/^(node|latest|stable|current|system)$/.test(written)) return { written, shown: written, range: '*' }
  const lts = /^lts([/-]\*)?$/.test(written)
    ? LTS_NAMES.length - 1
    : LTS_NAMES.indexOf(written.toLowerCase().replace(/^lts[/-]/, ''))
  if (runtime === 'node' && lts >= 0) return { written, shown: written, range: String(4 + 2 * lts) }
  if (runtime === 'java') {
    const major = /^(?:[a-z][a-z\d]*-)*(?:1[._])?(\d+)/.exec(written)?.[1]
    return { written, shown: major ?? written, range: major }
  }
  const single = runtime === 'node' ? /^v?(\d+)[\d.]*$/ : /^(?:ruby-|c?python[-@])?(\d+\.\d+)[\d.]*(?:-?p\d+)?$/
  const shown = single.exec(written)?.[1] ?? written
  return {
    written,
    shown,
    range:
      validRange(
        runtime === 'node'
          ? shown
          : asNpmRange(runtime === 'python' ? shown.replaceAll(/~\s*(\d+\.\d+)(?![\d.])/g, '~$1.0') : shown),
      ) ?? undefined,
  }
}

/** Describes a pin that is not understood, or two that contradict each other. @returns sentences without a final full stop */
export function pinProblem(runtime: Runtime, pins: readonly RuntimePin[]): string | undefined {
  for (const { file, written, range } of pins) {
    const asks = `${file} asks for ${RUNTIMES[runtime].title} ${written}`
    if (range === undefined) return `${asks}, which is not a known version. Write a version number`
    const other = pins.find((each) => !intersects(range, each.range ?? '*'))
    if (other) return `${asks}, but ${other.file} asks for ${other.written}. Correct one of them`
  }
  return undefined
}

/** Converts a constraint of Python, Bundler or Composer, in which `~8.1` allows any later 8. Exclusions are dropped. */
function asNpmRange(constraint: string): string {
  return constraint
    .replaceAll(/!=\s*[\d.*]+/g, '')
    .replaceAll(/~[=>]?\s*(\d+\.\d+)(?![\d.])/g, '^$1')
    .replaceAll(/>\s*(\d+\.\d+)(?![\d.])/g, '>$1.0')
    .replaceAll(/([~=])=/g, '$1')
    .replaceAll(/\|+/g, '||')
    .replaceAll(',', ' ')
}
