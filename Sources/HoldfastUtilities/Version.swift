/// The version of the programs and of the Debian package.
package let programVersion = "1.0.0-rc.4"
