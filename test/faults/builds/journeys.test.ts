/* Takes apps of real frameworks from the cluster's unedited proposal through a sign-up, an upload, a push and a restart. */
import { takeJourney } from '../support/gallery/journey.ts'
import { scenario } from '../support/define-scenario.ts'

scenario('flask-program', 'keeps its data', (cleanup) => takeJourney(cleanup, 'flask', 'program'))
scenario('flask-container', 'keeps its data', (cleanup) => takeJourney(cleanup, 'flask', 'container'))
scenario('spring-boot-container', 'keeps its data', (cleanup) => takeJourney(cleanup, 'spring-boot', 'container'))
scenario('templ-container', 'keeps its data', (cleanup) => takeJourney(cleanup, 'templ', 'container'))
scenario('fastapi-program', 'keeps its data', (cleanup) => takeJourney(cleanup, 'fastapi', 'program'))
scenario('wagtail-program', 'keeps its data', (cleanup) => takeJourney(cleanup, 'wagtail', 'program'))
