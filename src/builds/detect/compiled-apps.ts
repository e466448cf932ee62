import { basename, posix } from 'node:path'
import { type DetectedProgram, has, type KnownProgram, names, statsOf, text } from './project.ts'
import { modulePath } from '../workspaces/go-modules.ts'
import { javaBuildFile, javaPrograms } from '../workspaces/java-modules.ts'
import { pathFrom } from '../workspaces/repository.ts'

/** Returns the name that a build gives to a module's server. Hugo has a go.mod only for its themes. */
export function goModuleName(folder: string): string | undefined {
  const module = modulePath(folder)
  const isHugo = names(folder, '.').some((file) => /^hugo\.(toml|ya?ml|json)$/.test(file))
  return module === undefined || isHugo ? undefined : basename(module.replace(/\/v\d+$/, ''))
}

export function goProgram(folder: string): DetectedProgram {
  const name = 'a Go program'
  const own = goModuleName(folder)
  if (own === undefined) return undefined
  const commands = names(folder, 'cmd')
  const only = commands.length === 1 ? commands : []
  const built = [own, basename(folder), ...only]
    .flatMap((file) => [file, `bin/${file}`])
    .find((path) => {
      const stats = statsOf(folder, path)
      return stats?.isFile() === true && (stats.mode & 0o111) !== 0
    })
  if (built === undefined) {
    const source = commands.length === 0 || has(folder, 'main.go') ? '.' : `./cmd/${only[0] ?? 'NAME'}`
    return { name, first: `Build it (CGO_ENABLED=0 go build -o ${own} ${source}) and deploy again` }
  }
  const assets = ['index.html', 'static', 'templates', 'public'].filter((path) => has(folder, path))
  const exec = { command: `./${built}`, args: [] }
  return { name, why: `it has go.mod and ${built}`, exec, files: [built, ...assets] }
}

/** Matches JARs that a build produces as by-products and that cannot be run. */
const SIDE_ARCHIVE = /^original-|-(plain|sources|javadoc|tests|test-fixtures|stubs)\.[jw]ar$/
/** Matches a "fat" JAR, which includes its dependencies. Builds often produce it alongside a plain JAR. */
const FAT_ARCHIVE = /-(all|fat|uber|shaded|runner|exec|boot|standalone|jar-with-dependencies)\.jar$/
const QUARKUS = ['target/quarkus-app', 'build/quarkus-app']

const JAVA_PROGRAM = 'a Java program'

function archiveProgram(jar: string, why: string, buildFile = ''): KnownProgram {
  // Micronaut and Spring Boot read these variables; other frameworks read PORT.
  const env: Record<string, string> = buildFile.includes('micronaut')
    ? { MICRONAUT_SERVER_PORT: '{port}', MICRONAUT_SERVER_HOST: '127.0.0.1' }
    : { SERVER_PORT: '{port}', SERVER_ADDRESS: '127.0.0.1' }
  return { name: JAVA_PROGRAM, why, exec: { command: 'java', args: ['-jar', jar], env } }
}

/**
 * Detects a folder that contains a single JAR but no Java project. The other files in the folder, such as application.properties, are packed
 * too.
 */
export function loneArchive(folder: string): DetectedProgram {
  const [jar, ...others] = names(folder, '.').filter((file) => file.endsWith('.jar') && !SIDE_ARCHIVE.test(file))
  return jar === undefined || others.length > 0 ? undefined : archiveProgram(jar, `${jar} is its only JAR`)
}

export function javaProgram(folder: string): DetectedProgram {
  const name = JAVA_PROGRAM
  // A project's only program may be one of its modules.
  const [only, ...more] = javaPrograms(folder)
  const module = only !== undefined && more.length === 0 ? only : folder
  const inModule = (path: string): string => posix.join(pathFrom(folder, module), path)
  const buildFile = javaBuildFile(module)

  // Spring Boot serves this folder from its working directory, and Maven leaves it out of a JAR.
  const pages = has(folder, 'src/main/webapp') ? ['src/main/webapp'] : []
  const run = (jar: string, why: string): DetectedProgram => ({
    ...archiveProgram(jar, why, buildFile),
    files: [jar, ...pages],
  })
  const quarkus = QUARKUS.map(inModule).find((path) => has(folder, `${path}/quarkus-run.jar`))
  if (quarkus !== undefined) {
    const env = { QUARKUS_HTTP_PORT: '{port}', QUARKUS_HTTP_HOST: '127.0.0.1' }
    const exec = { command: 'java', args: ['-jar', `${quarkus}/quarkus-run.jar`], env }
    return { name, why: `it has ${quarkus}`, exec, files: [quarkus] }
  }
  const isMaven = has(folder, 'pom.xml')
  const all = ['target', 'build/libs']
    .map(inModule)
    .flatMap((path) =>
      names(folder, path)
        .filter((file) => !SIDE_ARCHIVE.test(file))
        .map((file) => `${path}/${file}`),
    )
    .filter((path) => path.endsWith('.jar') || (path.endsWith('.war') && buildFile.includes('springframework.boot')))
  const archives = all.filter(
    (path) => !all.some((other) => other !== path && other.replace(FAT_ARCHIVE, '.jar') === path),
  )
  // Micronaut's plugin for Gradle also writes JARs that are only layers of an image.
  const complete = archives.filter((path) => path.endsWith('-all.jar') && buildFile.includes('micronaut'))
  if (complete.length === 1) return run(complete.join(), `it has ${complete.join()}`)

  const [first] = archives
  if (first === undefined) {
    if (isMaven) return { name, first: 'Build it (mvn package) and deploy again' }
    const isGradle = has(folder, 'build.gradle') || has(folder, 'build.gradle.kts')
    return isGradle ? { name, first: 'Build it (./gradlew build) and deploy again' } : undefined
  }
  if (archives.length === 1) return run(first, `it has ${first}`)
  const version = projectVersion(folder)
  const [current, ...others] = archives.filter((path) => path.replace(FAT_ARCHIVE, '.jar').endsWith(`-${version}.jar`))
  if (current !== undefined && others.length === 0) {
    return run(current, `${current} is the only one of its ${archives.length} JARs that matches the project version`)
  }
  const clean = isMaven ? 'mvn clean package' : './gradlew clean build'
  return {
    name,
    first: `It has several JARs (${archives.join(', ')}). Remove the old JARs (${clean}), or choose one with "exec" in manifest.json`,
  }
}

/** Returns the version from pom.xml or the Gradle files. */
function projectVersion(folder: string): string | undefined {
  const nested = /<!--.*?-->|<(parent|dependencies|dependencyManagement|build|profiles|reporting)>.*?<\/\1>/gs
  const gradle = ['build.gradle', 'build.gradle.kts', 'gradle.properties'].map((file) => text(folder, file)).join('\n')
  return (
    /<version>\s*([^<\s]+)/.exec(text(folder, 'pom.xml').replaceAll(nested, ''))?.[1] ??
    /^version[ =]+['"]?([\w.+-]+)/m.exec(gradle)?.[1]
  )
}
