/// The version of the programs and of the Debian package.
package let programVersion = "0.9.0"
