import { Link } from '@tanstack/react-router'
import { DataSafetySummary } from '../../components/backups/data-safety.tsx'
import { LatestOperation } from '../../components/operation-progress.tsx'
import { AddDatabaseButton } from '../../components/project-file/add-database-button.tsx'
import { RestorePoints } from '../../components/projects/restore-points.tsx'
import { Facts, Section } from '../../components/section.tsx'
import { BucketFacts } from '../../components/services/bucket-facts.tsx'
import { DatabaseFacts } from '../../components/services/databases.tsx'
import { escapeInvisible } from '../../components/visible-text.ts'
import { isBucket, isDatabase } from '../../live/project-hosts.ts'
import { useOpenProject } from '../../live/use-open-project.ts'
import { MissingReleaseCommands } from '../../components/projects/missing-release-commands.tsx'

export function DataTab() {
  const { project, services, isOperator } = useOpenProject()
  const databases = services.filter(isDatabase)
  const buckets = services.filter(isBucket)
  return (
    <div className="page">
      <MissingReleaseCommands />
      <LatestOperation scope="project" subject={project.name} skipsDeploys />
      <Section title="Data" actions={<AddDatabaseButton project={project} />}>
        <Facts
          isRow
          facts={[
            ['Databases', databases.map(({ name }) => name).join(', ') || 'none'],
            ['Buckets', buckets.map(({ name }) => name).join(', ') || 'none'],
            ['Volumes', escapeInvisible(project.volumes.join(', ')) || 'none'],
          ]}
        />
      </Section>
      <DataSafetySummary of={({ project: owner }) => owner === project.name} />
      {(project.services.length > 0 || project.deploy) && <RestorePoints project={project.name} />}
      {databases.map(
        ({ name, status }) =>
          status && (
            <DatabaseFacts
              key={name}
              status={status}
              actions={
                isOperator && (
                  <Link
                    className="link"
                    to="/projects/$project/console"
                    params={{ project: project.name }}
                    search={{ service: name }}
                  >
                    Open client
                  </Link>
                )
              }
            />
          ),
      )}
      {buckets.map(({ name, status }) => status && <BucketFacts key={name} status={status} />)}
    </div>
  )
}
