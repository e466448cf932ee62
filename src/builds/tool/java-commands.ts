import { shellWord } from '../../base/text/shell-words.ts'
import { has, text } from '../detect/project.ts'
import { runtimesOf } from '../detect/runtime-pins.ts'
import { assetBuild } from '../generators/assets.ts'
import { javaRoot } from '../workspaces/java-modules.ts'
import { pathFrom } from '../workspaces/repository.ts'
import type { Toolchain } from './toolchain.ts'

/** A folder with a package.json may have a pom.xml only in order to be part of a larger project. */
export const java: Toolchain = (source, absolute) => {
  const isOnlyPart =
    has(absolute, 'package.json') && !has(absolute, 'src/main/java') && !has(absolute, 'src/main/kotlin')
  if (isOnlyPart || !runtimesOf(absolute).includes('java')) return undefined

  return { install: [], build: [...assetBuild(source).commands, { line: javaBuild(absolute), folder: source.folder }] }
}

/** Returns the command that builds a project, or one module and those that it depends on. */
export function javaBuild(folder: string): string {
  const root = javaRoot(folder)
  const isMaven = has(folder, 'pom.xml')
  // A wrapper pins the version of its tool. It may have lost its mode in a checkout from Windows.
  const tool = (wrapper: string, needed: string, installed: string): string =>
    has(root, wrapper) && has(root, needed) ? `bash ./${wrapper}` : installed

  const task = text(folder, 'Procfile').includes('build/install/') ? 'installDist' : 'assemble'
  const line = isMaven
    ? `${tool('mvnw', '.mvn/wrapper/maven-wrapper.properties', 'mvn')} --batch-mode -DskipTests package`
    : `${tool('gradlew', 'gradle/wrapper/gradle-wrapper.jar', 'gradle')} --no-daemon ${task}`
  if (root === folder) return line

  const module = shellWord(pathFrom(root, folder))
  const selection = isMaven ? `--projects ${module} --also-make` : `--project-dir ${module}`
  return `cd ${shellWord(pathFrom(folder, root))} && ${line} ${selection}`
}
