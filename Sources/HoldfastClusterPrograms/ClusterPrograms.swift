// This target only combines three programs. See Package.swift.
