// This target declares nothing. Its constructor runs before the tests.
