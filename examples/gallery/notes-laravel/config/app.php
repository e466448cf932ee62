<?php
return [
    'key' => env('APP_KEY'),
    'cipher' => 'AES-256-CBC',
    'debug' => false,
    'locale' => 'en',
    'providers' => Illuminate\Support\ServiceProvider::defaultProviders()->toArray(),
];
