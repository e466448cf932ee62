<?php
$wgSitename = 'Wiki';
$wgServer = getenv('SITE_URL');
$wgScriptPath = '';
$wgDBserver = getenv('DB_SERVER');
$wgDBname = getenv('DB_NAME');
$wgDBuser = getenv('DB_USER');
$wgDBpassword = getenv('DB_PASSWORD');
$wgSecretKey = getenv('SECRET_KEY');
$wgEnableUploads = true;
// Everyone may read. Only the accounts that the admin creates may edit.
$wgGroupPermissions['*']['createaccount'] = false;
$wgGroupPermissions['*']['edit'] = false;
wfLoadSkin('Vector');
