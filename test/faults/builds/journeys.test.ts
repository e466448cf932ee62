/* Takes apps of real frameworks from the cluster's unedited proposal through a sign-up, an upload, a push and a restart. */
import { takeJourney } from '../support/gallery/journey.ts'
import { scenario } from '../support/define-scenario.ts'

scenario('flask-program', 'keeps its data', (cleanup) => takeJourney(cleanup, 'flask', 'program'))
scenario('fastapi-program', 'keeps its data', (cleanup) => takeJourney(cleanup, 'fastapi', 'program'))
