/* The applications in examples/gallery and templates/apps, and what their tests need. */
import { resolve } from 'node:path'

/** The stand-ins for official images that scripts/stand-ins makes. The first is the base of the others. */
export const STAND_INS = [
  'debian',
  'python',
  'ruby',
  'php',
  'golang',
  'maven',
  'postgres',
  'mariadb',
  'miniflux',
  'gitea',
  'wordpress',
  'mediawiki',
  'adminer',
  'redmine',
] as const

export type StandIn = (typeof STAND_INS)[number]

interface GalleryApp {
  /** What the example's fetch.sh and the nodes need. */
  debianPackages?: readonly string[]
  condaPackage?: string
  /** The images that it needs, that of its language first. */
  standIns?: readonly StandIn[]
  /** Set if scripts/download-packages.sh downloads its packages. */
  language?: keyof typeof LANGUAGES
}

/** The part with each language's tools (scripts/parts.ts), and the base images of its generated Dockerfile. */
export const LANGUAGES = {
  python: { tools: 'uv, pip', standIns: ['python'] },
  go: { tools: 'go', standIns: ['golang', 'debian'] },
  java: { tools: 'maven', standIns: ['maven'] },
} as const

export const FORMS = ['program', 'container'] as const

export type Form = (typeof FORMS)[number]

interface JourneyApp {
  language: keyof typeof LANGUAGES
  usesPostgres?: boolean
  needsChromium?: boolean
}

const JOURNEY_APPS = {
  wagtail: { language: 'python' },
  fastapi: { language: 'python', usesPostgres: true },
  flask: { language: 'python' },
  streamlit: { language: 'python', needsChromium: true },
  'spring-boot': { language: 'java', usesPostgres: true },
  quarkus: { language: 'java', usesPostgres: true },
  pocketbase: { language: 'go' },
  templ: { language: 'go', usesPostgres: true },
} satisfies Record<string, JourneyApp>

export type JourneyName = keyof typeof JOURNEY_APPS

/** The apps that go from the cluster's proposal to a restart, in each form (test/faults/builds/journeys.test.ts). */
export const JOURNEYS: Record<JourneyName, JourneyApp> = JOURNEY_APPS

/** Returns the images that an app needs as a container. */
export function standInsOf({ language, usesPostgres }: JourneyApp): StandIn[] {
  const { standIns } = LANGUAGES[language]
  return usesPostgres ? [...standIns, 'postgres'] : [...standIns]
}

const RAILS = ['ruby-rails', 'ruby-bundler', 'ruby-sqlite3', 'puma']

const GALLERY = {
  gitea: { condaPackage: 'gitea=1.25' },
  wordpress: {
    debianPackages: ['php-cli', 'php-mysql', 'mariadb-server-core', 'mariadb-client'],
  },
  dokuwiki: { debianPackages: ['php-cli', 'php-xml', 'php-phpseclib'] },
  rails: { debianPackages: RAILS },
  radicale: { debianPackages: ['python3-radicale'] },
  'new-nextjs': {},
  'new-pnpm-workspace': {},
  'new-vite': {},
  'new-django': {
    language: 'python',
    // The scenario `breakages` runs it without a build.
    debianPackages: ['python3-django', 'python3-whitenoise', 'python3-gunicorn'],
  },
  'new-rails': { debianPackages: RAILS },
  'notes-django': { standIns: ['python', 'postgres'], language: 'python' },
  'notes-rails': { standIns: ['ruby', 'postgres'] },
  'notes-laravel': { standIns: ['php', 'postgres'] },
  'notes-chi': { standIns: ['golang', 'debian', 'postgres'], language: 'go' },
  'notes-spring': { standIns: ['maven', 'postgres'], language: 'java' },
  ...JOURNEY_APPS,
} satisfies Record<string, GalleryApp>

/** The stand-ins that each built-in template needs. One without any is installed from npm. */
export const TEMPLATE_IMAGES = {
  'node-red': [],
  verdaccio: [],
  tiddlywiki: [],
  wordpress: ['wordpress', 'mariadb'],
  gitea: ['gitea', 'postgres'],
  redmine: ['redmine', 'postgres'],
  mediawiki: ['mediawiki', 'mariadb'],
  miniflux: ['miniflux', 'postgres'],
  adminer: ['adminer', 'postgres'],
} satisfies Record<string, StandIn[]>

export type TemplateName = keyof typeof TEMPLATE_IMAGES

export type AppName = keyof typeof GALLERY

export const APPS = Object.entries(GALLERY) as [AppName, GalleryApp][]

export function exampleOf(name: AppName): string {
  return resolve(import.meta.dirname, '../examples/gallery', name)
}
