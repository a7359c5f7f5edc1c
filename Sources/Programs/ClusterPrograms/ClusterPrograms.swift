// This target only combines two programs. See Package.swift.
